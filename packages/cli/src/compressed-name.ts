import { type Io, usesOwnWords } from "./io.ts";

/** Call it after writing a plain snapshot, so that nobody relies on `gunzip` for the restore. */
export function noteIfNameIsCompressed(io: Pick<Io, "err" | "isOwnCommandLine">, file: string, advice: string): void {
  if (!usesOwnWords(io) || !/\.(?:t?gz|gzip|zip|zst|xz|bz2)$/i.test(file)) return;
  io.err.write(`Note: despite its name, the file is not compressed. ${advice}\n`);
}
