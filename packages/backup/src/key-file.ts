// Reads the file with the private key of a repository. That may be a pipe from a vault, which can be read only once.
import fs from "node:fs";
import { readSmallFile } from "@etcd-ts/client/text";

const FILE_BYTES_MAX = 1024 * 1024;
/** In place of a file name: standard input, through which `backup run` passes such a key to its verifications. */
export const KEY_ON_INPUT = "-";

const piped = new Map<string, Buffer>();

/** @throws the error of `node:fs` */
export function readKeyFile(file: string): Buffer {
  const known = piped.get(file);
  if (known) return known;
  const isInput = file === KEY_ON_INPUT && !fs.existsSync(file);
  const content = readSmallFile(isInput ? 0 : file, FILE_BYTES_MAX);
  // Another process does not have our descriptors, even if one is a file.
  if (isInput || /^\/(dev|proc)\//.test(file) || !fs.statSync(file).isFile()) piped.set(file, content);
  return content;
}

/** Returns what was read from a pipe; undefined for a file, which another process can read again. */
export const pipedKey = (file: string): Buffer | undefined => piped.get(file);
