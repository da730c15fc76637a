import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it } from "vitest";
import { removeFolders, temporaryFolder } from "../../testing/small-members.ts";
import { segmentName } from "../../wal/names.ts";
import { RecordBuffer, RecordType } from "../../wal/record-buffer.ts";
import { verifyLog } from "./log.ts";
import { Report } from "./report.ts";

afterEach(removeFolders);

/** Verifies a log of these records, each given with its data in hex. */
async function verdictOf(...records: (readonly [type: number, hex: string])[]) {
  const buffer = new RecordBuffer();
  buffer.crc(0);
  let crc = buffer.data(RecordType.metadata, Buffer.from("08011002", "hex"), 0);
  for (const [type, hex] of records) crc = buffer.data(type, Buffer.from(hex, "hex"), crc);
  const dir = temporaryFolder();
  fs.writeFileSync(path.join(dir, segmentName(0, 0).name), Buffer.concat(buffer.pieces()));
  const report = new Report();
  const log = await verifyLog(dir, report);
  return [report.verdict, log?.lastIndex];
}

it("verifyLog() accepts records without their zero fields, as etcd 3.7 writes them", async () => {
  const records = [
    [RecordType.entry, "100118012201ff"],
    [RecordType.state, "08011801"],
  ] as const;
  expect(await verdictOf(...records)).toEqual(["clean", 1]);
});

it("verifyLog() finds an entry that is marked as a hard state", async () => {
  expect(await verdictOf([RecordType.state, "0800100118012201ff"])).toEqual(["lost", 0]);
});
