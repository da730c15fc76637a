/** Reads TLS files from disk, and again when they have changed, so that they can be renewed without a restart. */
import { type Stats, statSync } from "node:fs";
import { FileTooLargeError, readSmallFile } from "../text/index.ts";
import { parseAuthorities, parseKeyPair } from "./credentials.ts";
import { PEM_FILE_BYTES_MAX } from "./limits.ts";
import { type TlsFile, TlsFileError } from "./pem.ts";

/** File systems round times by up to this much, so a younger file may change again without a new time. */
const TIME_GRAIN_MS = 2000;

/** @throws TlsFileError with Go's text */
export function readTlsFile(path: string, bytesMax = PEM_FILE_BYTES_MAX): TlsFile {
  if (path.includes("PRIVATE KEY-----"))
    throw new TlsFileError("open: give the name of the key's file, and not the key itself");
  try {
    return { name: path, bytes: readSmallFile(path, bytesMax) };
  } catch (error) {
    const { code, errno = 0, message } = error as NodeJS.ErrnoException;
    if (error instanceof FileTooLargeError) throw new TlsFileError(`read ${path}: ${message}`);
    if (code === "EISDIR") throw new TlsFileError(`read ${path}: is a directory`);
    // Deno lacks this function, and a bundle's import of the whole module would load all of its lazy parts.
    const util = process.getBuiltinModule("node:util");
    throw new TlsFileError(`open ${path}: ${util.getSystemErrorMap?.().get(errno)?.[1] ?? message}`);
  }
}

function statOf(path: string): Stats | undefined {
  try {
    return statSync(path);
  } catch {
    return undefined;
  }
}

/** Returns a function for the file's current content: the same object as long as it is unchanged. */
export function followFile(path: string, bytesMax = PEM_FILE_BYTES_MAX): () => TlsFile {
  let last: TlsFile | undefined;
  let lastVersion: string | undefined;
  let isPipe = false;
  return () => {
    // A pipe, such as the shell's <(...), can be read only once.
    if (last && isPipe) return last;
    const stats = statOf(path);
    const isSettled = stats !== undefined && Date.now() - stats.ctimeMs > TIME_GRAIN_MS;
    const version = isSettled ? [stats.dev, stats.ino, stats.size, stats.ctimeMs, stats.mtimeMs].join() : undefined;
    if (last && version !== undefined && version === lastVersion) return last;
    const file = readTlsFile(path, bytesMax);
    if (!last || Buffer.compare(last.bytes, file.bytes) !== 0) last = file;
    lastVersion = version;
    isPipe = stats?.isFile() === false;
    return last;
  };
}

/** Returns a function that calls `compute` only if an argument differs from the last call's. Caches errors too. */
export function cacheLast<Args extends readonly unknown[], T>(compute: (...args: Args) => T): (...args: Args) => T {
  let last: ({ readonly args: Args } & ({ readonly value: T } | { readonly error: unknown })) | undefined;
  return (...args) => {
    if (!last?.args.every((arg, i) => arg === args[i])) {
      try {
        last = { args, value: compute(...args) };
      } catch (error) {
        last = { args, error };
      }
    }
    if ("error" in last) throw last.error;
    return last.value;
  };
}

export interface TlsPaths {
  /** Empty: not set. */
  readonly caFile: string;
  readonly certFile: string;
  readonly keyFile: string;
}

/** Contents in plain PEM. */
export interface TlsMaterial {
  readonly ca?: Buffer;
  readonly cert?: Buffer;
  readonly key?: Buffer;
}

/**
 * Returns a function for the current contents, which throws TlsFileError while certificate and key are unusable. A CA
 * file that becomes unusable keeps its last content, because etcd reads it only once; `onStaleCa` is told why, once.
 */
export function followTlsFiles(
  { caFile, certFile, keyFile }: TlsPaths,
  onStaleCa: (error: Error) => void = () => {},
): () => TlsMaterial {
  const [readCa, readCert] = [followFile(caFile), followFile(certFile)];
  const readKey = keyFile === certFile ? readCert : followFile(keyFile);
  const [pairOf, authoritiesOf] = [cacheLast(parseKeyPair), cacheLast(parseAuthorities)];
  let ca: Buffer | undefined;
  let reported: string | undefined;
  return () => {
    const pair = certFile === "" && keyFile === "" ? {} : pairOf(readCert(), readKey());
    if (caFile === "") return pair;
    try {
      ca = authoritiesOf(readCa());
      reported = undefined;
    } catch (error) {
      if (!ca) throw error;
      if (reported !== (error as Error).message) onStaleCa(error as Error);
      reported = (error as Error).message;
    }
    return { ...pair, ca };
  };
}
