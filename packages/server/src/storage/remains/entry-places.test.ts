import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it } from "vitest";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import { Entry } from "../../pb/raftpb.ts";
import { jobOf } from "../convert/job.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { segmentName } from "../wal/names.ts";
import { RecordBuffer, RecordType } from "../wal/record-buffer.ts";
import { LogRemains } from "./log.ts";

afterEach(removeFolders);

it.each([1, 2, 3])("LogRemains finds the entries of a log with gaps and overwritten ends, seed %i", async (seed) => {
  const random = new SeededRandom(seed);
  const folder = temporaryFolder();
  const files = [0, 1].map((sequence) => path.join(folder, segmentName(sequence, 0).name));
  let model: Entry[] = [];
  let term = 2;
  for (const file of files) {
    const buffer = new RecordBuffer();
    buffer.crc(0);
    for (let crc = 0, i = 0; i < 300; i++) {
      const step = random.below(30) === 0 ? random.below(16) - 10 : 1;
      const index = Math.max(1, (model.at(-1)?.index ?? 0) + step);
      if (random.below(60) === 0) term++;
      const entry = Entry.create({ index, term, data: Buffer.alloc(1 + random.below(i % 97 ? 900 : 40_000), i) });
      model = [...model.filter((each) => each.index < index), entry];
      crc = buffer.data(RecordType.entry, Entry.encode(entry), crc);
      if (random.below(3) === 0) crc = buffer.data(RecordType.state, Buffer.of(0x08, 1), crc);
    }
    fs.writeFileSync(file, Buffer.concat(buffer.pieces()));
  }

  using log = await LogRemains.read(files, jobOf({}));
  const textOf = ({ index, term, data }: Entry): string => `${index} ${term} ${data?.length} ${data?.[0]}`;
  expect([log.problems, [...log.indexes()]]).toEqual([[], model.map(({ index }) => index)]);
  expect(model.map((_, at) => textOf(log.entryAt(at)))).toEqual(model.map(textOf));
  const indexes = Array.from({ length: log.lastIndex + 3 }, (_, index) => index);
  expect(indexes.map((index) => [log.termOf(index), log.countUpTo(index)])).toEqual(
    indexes.map((index) => [
      model.find((each) => each.index === index)?.term,
      model.filter((each) => each.index <= index).length,
    ]),
  );
});
