import { type Io, usesOwnWords } from "../index.ts";

type Streams = Pick<Io, "err" | "isOwnCommandLine">;

const GZIP_NAME = /\.(?:t?gz|gzip)$/i;
const OTHER_COMPRESSED_NAME = /\.(?:zip|zst|xz|bz2)$/i;

/** Call it after writing a plain snapshot, so that nobody relies on `gunzip` for the restore. */
export function noteIfNameIsCompressed(io: Streams, file: string, advice: string): void {
  if (!usesOwnWords(io) || !(GZIP_NAME.test(file) || OTHER_COMPRESSED_NAME.test(file))) return;
  io.err.write(`Note: despite its name, the file is not compressed. ${advice}\n`);
}

/** Call it after writing a snapshot in gzip. */
export function noteIfNameIsNotGzip(io: Streams, file: string): void {
  if (!OTHER_COMPRESSED_NAME.test(file)) return;
  io.err.write("Note: despite its name, the file is compressed with gzip. Choose a name that ends in .gz.\n");
}
