import fs from "node:fs";

/**
 * Writes a small file so that a crash or a full disk never leaves partial content at `file`. The rename is
 * durable only once the directory is synced. Blocks until the content is on disk, so use it only during startup.
 */
export function writeFileAtomically(file: string, content: string | Uint8Array, mode: number): void {
  const temporary = `${file}.tmp`;
  fs.writeFileSync(temporary, Buffer.from(content), { mode, flush: true });
  fs.renameSync(temporary, file);
}
