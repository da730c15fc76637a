import { expect, it } from "vitest";
import type { OpenFile } from "../file-system.ts";
import { RecordReader } from "./reader.ts";
import { RecordBuffer, RecordType } from "./record-buffer.ts";
import type { WalError } from "./types.ts";

const RECORDS = 40;

/** Returns the offset of each record, or the kind of the error. */
async function read(content: Buffer): Promise<number[] | string> {
  const file = {
    path: "0.wal",
    read: async (into: Uint8Array, at: number, length: number, from: number) =>
      content.copy(into, at, from, from + length),
  } as OpenFile;
  const reader = new RecordReader([{ file, size: content.length }]);
  const offsets: number[] = [];
  try {
    for (let offset = 0; await reader.next(); offset = reader.offset) offsets.push(offset);
    return offsets;
  } catch (error) {
    return (error as WalError).kind;
  }
}

it("a flipped bit in the length of a record is never taken for the end of the log", async () => {
  const buffer = new RecordBuffer();
  let crc = buffer.data(RecordType.metadata, Buffer.from("first"), 0);
  for (let i = 1; i < RECORDS; i++) crc = buffer.data(RecordType.entry, Buffer.alloc(i, "v"), crc);
  const content = Buffer.concat(buffer.pieces(), 2 ** 17);
  const offsets = (await read(content)) as number[];
  expect(offsets).toHaveLength(RECORDS);
  const cuts: string[] = [];
  for (const offset of offsets.slice(1)) {
    for (let bit = 0; bit < 64; bit++) {
      const flip = () => (content[offset + (bit >> 3)]! ^= 1 << (bit & 7));
      flip();
      const found = await read(content);
      flip();
      const isCut = typeof found === "string" ? found === "unexpectedEof" : found.length < RECORDS;
      if (isCut) cuts.push(`bit ${bit} at ${offset}`);
    }
  }
  expect(cuts).toEqual([]);
});
