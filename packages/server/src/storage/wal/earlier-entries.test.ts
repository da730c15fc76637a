import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { Entry } from "../../pb/raftpb.ts";
import { readEntriesUpTo } from "./earlier-entries.ts";
import { createWal } from "./open.ts";

/** Each step is an entry, as `term/index`, or with an `s` in front a snapshot. */
it.each([
  ["never returns entry 1", "1/1 1/2 2/3 s2/3 2/4", "2/3", "1/1 1/2 2/3"],
  ["skips entries that were overwritten", "1/1 1/2 1/3 2/2 2/3 s2/3", "2/3", "1/1 2/2 2/3"],
  ["begins at a received snapshot", "1/1 s2/5 2/6 s2/6", "2/6", "2/5 2/6"],
  ["drops entries that a received snapshot has replaced", "1/1 1/2 1/3 s2/3 2/4 s2/4", "2/4", "2/3 2/4"],
  ["keeps entries after a snapshot that they continue", "1/1 1/2 1/3 s1/2 1/4", "1/4", "1/1 1/2 1/3 1/4"],
])("readEntriesUpTo() %s", async (_name, steps, end, expected) => {
  const dir = fs.mkdtempSync(path.join(os.tmpdir(), "earlier-"));
  onTestFinished(() => fs.rmSync(dir, { recursive: true }));
  const position = (text: string) => ({ term: Number(/\d+/.exec(text)), index: Number(/\d+$/.exec(text)) });
  const wal = await createWal(dir, Uint8Array.of(1), { clock: systemClock, logger: silentLogger, segmentBytes: 4096 });
  for (const step of steps.split(" ")) {
    if (step.startsWith("s")) await wal.saveSnapshot({ ...position(step), confState: { voters: [1n] } as never });
    else await wal.save(undefined, [Entry.create(position(step))]);
  }
  await wal.close();
  const { base, entries } = await readEntriesUpTo(dir, position(end));
  expect([base, ...entries].map(({ term, index }) => `${term}/${index}`).join(" ")).toBe(expected);
});
