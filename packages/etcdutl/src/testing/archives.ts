// Writes and reads archives for tests.
import { crc32, deflateRawSync } from "node:zlib";
import type { ArchiveEntry } from "../input/archive.ts";
import { damageText } from "../input/unpack.ts";

export type Files = readonly (readonly [name: string, content: Uint8Array | string])[];

/** Returns a ustar header. */
export function tarHeader(name: string, sizeBytes: number, type = "0"): Buffer {
  const header = Buffer.alloc(512);
  header.write(name, 0, 100);
  header.write(sizeBytes.toString(8).padStart(11, "0"), 124);
  header.write(" ".repeat(8), 148);
  header.write(type, 156);
  header.write("ustar\x0000", 257);
  header.write(
    `${header
      .reduce((sum, byte) => sum + byte, 0)
      .toString(8)
      .padStart(6, "0")}\0`,
    148,
  );
  return header;
}

export function tarOf(files: Files): Buffer {
  const pieces = files.flatMap(([name, content]) => {
    const bytes = Buffer.from(content);
    return [tarHeader(name, bytes.length), bytes, Buffer.alloc((512 - (bytes.length % 512)) % 512)];
  });
  return Buffer.concat([...pieces, Buffer.alloc(1024)]);
}

/** Encodes little-endian fields, each given with its size in bytes. */
function fields(...values: readonly (readonly [bytes: number, value: number])[]): Buffer {
  return Buffer.concat(
    values.map(([bytes, value]) => {
      const field = Buffer.alloc(bytes);
      field.writeUIntLE(value, 0, Math.min(bytes, 6));
      return field;
    }),
  );
}

/** Writes a zip archive as Go does, without sizes in the local headers. */
export function zipOf(files: Files, { isStored = false, isZip64 = false } = {}): Buffer {
  const body: Buffer[] = [];
  const directory: Buffer[] = [];
  let offset = 0;
  for (const [text, content] of files) {
    const [name, bytes] = [Buffer.from(text), Buffer.from(content)];
    const packed = isStored ? bytes : deflateRawSync(bytes);
    const common = fields([2, 20], [2, 8], [2, isStored ? 0 : 8], [4, 0]);
    const local = Buffer.concat([
      fields([4, 0x04034b50]),
      common,
      fields([12, 0], [2, name.length], [2, 0]),
      name,
      packed,
    ]);
    const extra = isZip64
      ? fields([2, 1], [2, 24], [8, bytes.length], [8, packed.length], [8, offset])
      : Buffer.alloc(0);
    const narrow = (value: number) => [4, isZip64 ? 0xffffffff : value] as const;
    const sizes = fields(
      [4, crc32(bytes)],
      narrow(packed.length),
      narrow(bytes.length),
      [2, name.length],
      [2, extra.length],
    );
    directory.push(fields([4, 0x02014b50], [2, 20]), common, sizes, fields([10, 0], narrow(offset)), name, extra);
    body.push(local);
    offset += local.length;
  }
  const list = Buffer.concat(directory);
  const count = files.length;
  const end64 = [
    fields([4, 0x06064b50], [8, 44], [12, 0], [8, count], [8, count], [8, list.length], [8, offset]),
    fields([4, 0x07064b50], [4, 0], [8, offset + list.length], [4, 1]),
  ];
  const end = fields(
    [4, 0x06054b50],
    [4, 0],
    [2, count],
    [2, count],
    [4, list.length],
    [4, isZip64 ? 0xffffffff : offset],
    [2, 0],
  );
  return Buffer.concat([...body, list, ...(isZip64 ? end64 : []), end]);
}

type Entry = Pick<ArchiveEntry, "name" | "content">;

/** Returns the text of each file by name, as far as it can be read, and the error that ended the reading. */
export async function readEntries(
  entries: AsyncIterable<Entry> | Iterable<Entry>,
): Promise<{ files: Record<string, string>; error?: string }> {
  const files: Record<string, string> = {};
  try {
    for await (const { name, content } of entries) {
      files[name] = "";
      for await (const piece of content) files[name] += Buffer.from(piece).toString();
    }
    return { files };
  } catch (error) {
    return { files, error: damageText(error) ?? (error as Error).message };
  }
}
