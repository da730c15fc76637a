// Temporary files. Their content may be decrypted secrets, so they have no name: the system frees them however the
// process ends.
import { randomUUID } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { ERROR, ExitError } from "./exit.ts";
import { mayExceedFreeSpace, spareBytesReader } from "@etcd-ts/formats/disk-space";
import { errnoCode, errnoText } from "@etcd-ts/formats/go/errno";

const OWN_DESCRIPTORS = "/proc/self/fd";
const NO_ROOM = new Set(["ENOSPC", "EDQUOT", "EFBIG"]);
/** The free space is read again after this much growth. */
const ROOM_STEP_BYTES = 2 ** 20;

export interface TemporaryFile extends Disposable {
  readonly descriptor: number;
  /** Path by which this process can open the file, if it was created with `needsPath`. */
  readonly path: string;
  /** Writes after the bytes of earlier calls, and returns the position. @throws ExitError that names the folder */
  append(bytes: Uint8Array): number;
  write(position: number, bytes: Uint8Array): void;
  read(position: number, length: number): Buffer;
  /** Throws unless the file may grow to this size. `append` and `write` check that themselves. */
  requireRoom(sizeBytes: number): void;
}

export interface TemporaryFileOptions {
  /** Default: TMPDIR. */
  readonly folder?: string;
  /** Other code opens the file by its path. On SMB, or on a system without /proc, the file then has a name until it is closed. */
  readonly needsPath?: boolean;
  /** Returns the space that the file may take. Default: what {@link spareBytesReader} allows. */
  readonly freeBytes?: ((folder: string) => number) | undefined;
}

const noSpace = (): Error => Object.assign(new Error("no space left on device"), { code: "ENOSPC" });

export function cannotWriteTemporary(error: unknown, folder: string): ExitError {
  const advice = folder === os.tmpdir() ? "; set TMPDIR to a writable folder with enough free space" : "";
  return new ExitError(ERROR, `cannot write a temporary file in ${folder}: ${errnoText(error)}${advice}`, {
    cause: error,
  });
}

/** Translates a full disk under a temporary file that was written through its descriptor. Returns other errors as is. */
export const temporaryFileError = (error: unknown, folder: string = os.tmpdir()): unknown =>
  NO_ROOM.has(errnoCode(error) ?? "") ? cannotWriteTemporary(error, folder) : error;

interface Created {
  readonly descriptor: number;
  /** Undefined if the file has been deleted. */
  readonly name: string | undefined;
}

function create(folder: string, { keepsName }: { readonly keepsName: boolean }): Created {
  const name = path.join(folder, `.etcd-${randomUUID()}`);
  try {
    const descriptor = fs.openSync(name, "wx+", 0o600);
    if (!keepsName) fs.unlinkSync(name);
    return { descriptor, name: keepsName ? name : undefined };
  } catch (error) {
    throw cannotWriteTemporary(error, folder);
  }
}

/** The file keeps its name only if a deleted one cannot be opened again. */
function createWithPath(folder: string): Created {
  if (fs.existsSync(OWN_DESCRIPTORS)) {
    const deleted = create(folder, { keepsName: false });
    try {
      fs.closeSync(fs.openSync(`${OWN_DESCRIPTORS}/${deleted.descriptor}`, "r"));
      return deleted;
    } catch {
      fs.closeSync(deleted.descriptor);
    }
  }
  return create(folder, { keepsName: true });
}

/** @throws ExitError that names the folder, and TMPDIR if that selects it */
export function openTemporaryFile(options: TemporaryFileOptions = {}): TemporaryFile {
  const { folder = os.tmpdir(), needsPath, freeBytes = spareBytesReader() } = options;
  const { descriptor, name } = needsPath ? createWithPath(folder) : create(folder, { keepsName: false });
  let size = 0;
  let allowedBytes = 0;
  const requireRoom = (sizeBytes: number): void => {
    if (sizeBytes <= allowedBytes) return;
    const bytesMax = fs.fstatSync(descriptor).size + freeBytes(folder);
    if (sizeBytes <= bytesMax) allowedBytes = Math.min(bytesMax, sizeBytes + ROOM_STEP_BYTES);
    else if (mayExceedFreeSpace(folder)) allowedBytes = Number.POSITIVE_INFINITY;
    else throw cannotWriteTemporary(noSpace(), folder);
  };
  const write = (position: number, bytes: Uint8Array): void => {
    requireRoom(position + bytes.length);
    try {
      for (let done = 0; done < bytes.length;) {
        done += fs.writeSync(descriptor, bytes, done, bytes.length - done, position + done);
      }
    } catch (error) {
      throw cannotWriteTemporary(error, folder);
    }
  };
  return {
    descriptor,
    path: name ?? `${OWN_DESCRIPTORS}/${descriptor}`,
    append(bytes) {
      write(size, bytes);
      size += bytes.length;
      return size - bytes.length;
    },
    write,
    requireRoom,
    read(position, length) {
      const bytes = Buffer.allocUnsafe(length);
      for (let done = 0; done < length;) {
        const count = fs.readSync(descriptor, bytes, done, length - done, position + done);
        if (count === 0) throw new ExitError(ERROR, `a temporary file in ${folder} was cut off`);
        done += count;
      }
      return bytes;
    },
    [Symbol.dispose]() {
      fs.closeSync(descriptor);
      if (name !== undefined) fs.rmSync(name, { force: true });
    },
  };
}
