// Reads a tar archive as a stream: v7, ustar, pax, and GNU's long names and large sizes.
import { fromBytes } from "@etcd-ts/cli";
import type { ByteStream } from "@etcd-ts/cli";
import { type ArchiveEntry, ArchiveError } from "./archive.ts";
import { TAR_HEADER_BYTES_MAX } from "./limits.ts";

const BLOCK_BYTES = 512;

/** A v7 header has no magic: only its checksum tells it. */
export const isTar = (head: Buffer): boolean =>
  head.toString("latin1", 257, 262) === "ustar" ||
  (head.length >= BLOCK_BYTES && hasRightChecksum(head.subarray(0, BLOCK_BYTES)));

const incomplete = (): ArchiveError => new ArchiveError("is incomplete: the tar archive ends too early");

function textOf(field: Buffer): string {
  const end = field.indexOf(0);
  return fromBytes(end < 0 ? field : field.subarray(0, end));
}

/** Decodes octal digits or, if the first bit is set, a big-endian number. */
function numberOf(field: Buffer): number {
  if ((field[0] ?? 0) < 0x80) return Number.parseInt(textOf(field).trim() || "0", 8);
  return field.subarray(1).reduce((sum, byte) => sum * 256 + byte, 0);
}

function hasRightChecksum(header: Buffer): boolean {
  const sum = header.reduce((total, byte, at) => total + (at >= 148 && at < 156 ? 0x20 : byte), 0);
  return sum === numberOf(header.subarray(148, 156));
}

/** Yields every header, also those that only describe the next one, so that the caller can count them. */
export async function* tarEntries(stream: ByteStream): AsyncGenerator<ArchiveEntry> {
  let extended: { name?: string | undefined; size?: string | undefined } = {};
  for (;;) {
    const header = await stream.read(BLOCK_BYTES);
    if (header.length < BLOCK_BYTES) throw incomplete();
    if (header.every((byte) => byte === 0)) return;
    const type = header.toString("latin1", 156, 157);
    const isExtension = type === "x" || type === "L";
    const sizeBytes = extended.size && !isExtension ? Number(extended.size) : numberOf(header.subarray(124, 136));
    if (!hasRightChecksum(header) || !(sizeBytes >= 0)) throw new ArchiveError("is damaged: a tar header is invalid");
    const prefix = header[262] === 0 ? textOf(header.subarray(345, 500)) : "";
    const name = extended.name ?? `${prefix && `${prefix}/`}${textOf(header.subarray(0, 100))}`;
    let left = sizeBytes;
    const content = async function* (): AsyncGenerator<Uint8Array> {
      while (left > 0) {
        const piece = await stream.readSome(left);
        if (piece.length === 0) throw incomplete();
        left -= piece.length;
        yield piece;
      }
    };
    let records = "";
    if (isExtension) {
      if (sizeBytes > TAR_HEADER_BYTES_MAX) {
        throw new ArchiveError(`has a tar header above the limit of ${TAR_HEADER_BYTES_MAX} bytes`, {
          isDamage: false,
        });
      }
      records = textOf(await stream.read(sizeBytes));
      left = 0;
    }
    if (type === "S" || records.includes(" GNU.sparse.")) {
      throw new ArchiveError("is a tar archive with sparse files: unpack it with `tar -xf`", { isDamage: false });
    }
    const field = (key: string) => new RegExp(`^\\d+ ${key}=(.*)$`, "m").exec(records)?.[1];
    extended = type === "L" ? { ...extended, name: records } : { name: field("path"), size: field("size") };
    yield { name, sizeBytes, content: content() };
    for await (const _skipped of content());
    await stream.read((BLOCK_BYTES - (sizeBytes % BLOCK_BYTES)) % BLOCK_BYTES);
  }
}
