import { closeSync, fstatSync, openSync, readSync } from "node:fs";

/** The file is larger than its reader accepts. */
export class FileTooLargeError extends Error {
  override readonly name = "FileTooLargeError";

  constructor(bytesMax: number) {
    const [unit, size] =
      bytesMax % 2 ** 20 === 0 ? ["MiB", 2 ** 20] : bytesMax % 1024 === 0 ? ["KiB", 1024] : ["bytes", 1];
    super(`larger than the limit of ${bytesMax / size} ${unit}`);
  }
}

const PIPE_READ_BYTES = 4096;

/**
 * Reads a whole file, pipe or device, but never more than `bytesMax` and one byte.
 * @param path or a descriptor, which stays open
 * @throws FileTooLargeError, or the error of `node:fs`
 */
export function readSmallFile(path: string | number, bytesMax: number): Buffer {
  const fd = typeof path === "number" ? path : openSync(path, "r");
  try {
    let buffer = Buffer.allocUnsafe(Math.min(fstatSync(fd).size || PIPE_READ_BYTES, bytesMax) + 1);
    let length = 0;
    for (;;) {
      const count = readSync(fd, buffer, length, buffer.length - length, null);
      if (count === 0) return buffer.subarray(0, length);
      length += count;
      if (length > bytesMax) throw new FileTooLargeError(bytesMax);
      if (length === buffer.length) buffer = Buffer.concat([buffer], Math.min(2 * length, bytesMax + 1));
    }
  } finally {
    if (fd !== path) closeSync(fd);
  }
}
