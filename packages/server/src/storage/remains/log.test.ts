import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it } from "vitest";
import { jobOf } from "../convert/job.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { segmentName } from "../wal/names.ts";
import { RecordBuffer, RecordType } from "../wal/record-buffer.ts";
import { findCutSegments } from "./log.ts";

afterEach(removeFolders);

const entry = (index: number) => [RecordType.entry, Buffer.of(0x10, 1, 0x18, index)] as const;
const commit = (index: number) => [RecordType.state, Buffer.of(0x08, 1, 0x18, index)] as const;

function segmentOf(records: readonly (readonly [type: number, data: Buffer])[]): Buffer {
  const buffer = new RecordBuffer();
  buffer.crc(0);
  let crc = 0;
  for (const [type, data] of records) crc = buffer.data(type, data, crc);
  return Buffer.concat(buffer.pieces());
}

it.each([
  ["entries that are not committed", [entry(2)], []],
  ["one write that commits its own entries", [entry(2), entry(3), commit(3)], [{ wasSynced: false }]],
  ["a committed entry and a later write", [entry(2), commit(2), entry(3)], [{ wasSynced: true }]],
])("findCutSegments() judges a copy that also has %s", async (_, more, expected) => {
  const dir = temporaryFolder();
  const file = path.join(dir, segmentName(0, 0).name);
  fs.writeFileSync(file, segmentOf([entry(1), commit(1)]));
  fs.writeFileSync(`${file}.broken`, segmentOf([entry(1), commit(1), ...more]));
  expect(await findCutSegments(dir, jobOf({}))).toMatchObject(expected);
});
