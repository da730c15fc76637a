// Refuses targets that a saved snapshot must not replace.
import fs from "node:fs";
import { badArgs } from "@etcd-ts/cli";

/** Matches the target of a symbolic link to a process's stream, such as that of /dev/stdout. */
const STREAM_LINK = /^(?:\/proc\/|\/dev\/|fd\/)/;

/** Refuses devices, pipes and sockets, which the final rename would replace. A directory makes the rename fail. */
export function refuseSpecialFile(file: string): void {
  try {
    const target = fs.statSync(file);
    // With redirected output, /dev/stdout leads to a regular file.
    const isStream = fs.lstatSync(file).isSymbolicLink() && STREAM_LINK.test(fs.readlinkSync(file));
    if (target.isDirectory() || (target.isFile() && !isStream)) return;
  } catch {
    // The file does not exist or is inaccessible. If it cannot be created, open() reports that.
    return;
  }
  throw badArgs(`${file} is not a regular file: specify a new file, or - for standard output`);
}
