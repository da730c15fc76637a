// Reads a tar archive as a stream. tar-stream decodes the headers, but gets no other blocks: it accepts an archive that
// is cut between two files, reads on after the end marker, and drops the last bytes of a cut file. See tar.test.ts.
import { once } from "node:events";
import { type ByteStream, fromBytes } from "@etcd-ts/cli";
import type { Extract, Header } from "tar-stream";
import { type ArchiveEntry, ArchiveError } from "./archive.ts";
import { TAR_HEADER_BYTES_MAX } from "./limits.ts";

const BLOCK_BYTES = 512;
/** `allowUnknownFormat` admits v7, and latin1 keeps the bytes of a name. With this mark, each write ends in "drain". */
const DECODER_OPTIONS = { allowUnknownFormat: true, filenameEncoding: "latin1", highWaterMark: 1 } as const;

/** A v7 header has no magic: only its checksum tells it. */
export const isTar = (head: Buffer): boolean =>
  head.toString("latin1", 257, 262) === "ustar" ||
  (head.length >= BLOCK_BYTES && hasRightChecksum(head.subarray(0, BLOCK_BYTES)));

function hasRightChecksum(header: Buffer): boolean {
  const sum = header.reduce((total, byte, at) => total + (at >= 148 && at < 156 ? 0x20 : byte), 0);
  return sum === Number.parseInt(header.toString("latin1", 148, 156), 8);
}

/** tar-stream leaves the type of these records open. */
const paxOf = (header: Header) => (header.pax ?? {}) as Partial<Record<string, string>>;

const incomplete = (): ArchiveError => new ArchiveError("is incomplete: the tar archive ends too early");
const headerTooLarge = (): ArchiveError =>
  new ArchiveError(`has a tar header above the limit of ${TAR_HEADER_BYTES_MAX} bytes`, { isDamage: false });

/** Reads the headers of one file. Returns undefined at the end marker. */
async function nextHeader(stream: ByteStream, decoder: Extract): Promise<Header | undefined> {
  let header: Header | undefined;
  decoder.on("entry", (decoded) => {
    header = decoded;
  });

  for (let doneBytes = 0; doneBytes < TAR_HEADER_BYTES_MAX; doneBytes += BLOCK_BYTES) {
    const block = await stream.read(BLOCK_BYTES);
    if (block.length < BLOCK_BYTES) throw incomplete();
    if (doneBytes === 0 && block.every((byte) => byte === 0)) return undefined;

    decoder.write(block);
    await once(decoder, "drain").catch((error: Error) => {
      // tar-stream has a higher limit of its own, which it checks first.
      if (error.message === "Header exceeds max size") throw headerTooLarge();
      throw new ArchiveError("is damaged: a tar header is invalid");
    });
    if (header === undefined) continue;

    // tar-stream gives a sparse file without its holes, and has no name for GNU's type S.
    const hasSparseMap = Object.keys(paxOf(header)).some((key) => key.startsWith("GNU.sparse."));
    if (hasSparseMap || block.toString("latin1", 156, 157) === "S") {
      throw new ArchiveError("is a tar archive with sparse files: unpack it with `tar -xf`", { isDamage: false });
    }
    return header;
  }
  throw headerTooLarge();
}

/** Leaves `stream` behind the first block of the end marker. */
export async function* tarEntries(stream: ByteStream): AsyncGenerator<ArchiveEntry> {
  const { extract } = await import("tar-stream");
  for (;;) {
    const header = await nextHeader(stream, extract(DECODER_OPTIONS));
    if (header === undefined) return;

    const sizeBytes = header.size;
    let left = sizeBytes;
    const content = async function* (): AsyncGenerator<Uint8Array> {
      while (left > 0) {
        const piece = await stream.readSome(left);
        if (piece.length === 0) throw incomplete();
        left -= piece.length;
        yield piece;
      }
    };
    const name = paxOf(header).path || fromBytes(Buffer.from(header.name, "latin1"));
    yield { name, sizeBytes, content: content() };
    for await (const _skipped of content());
    await stream.read((BLOCK_BYTES - (sizeBytes % BLOCK_BYTES)) % BLOCK_BYTES);
  }
}
