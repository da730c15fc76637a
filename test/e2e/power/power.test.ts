/** A short version of `npm run power`: power cuts and disk faults of one member. */
import fs from "node:fs";
import { describe, expect, it } from "vitest";
import { cutPower } from "./cuts.ts";
import { faultKinds, runWithFault } from "./faults.ts";
import { mountUnsupportedReason } from "./mount.ts";
import { Session } from "./recordings.ts";

const reason = mountUnsupportedReason();
if (reason) process.stdout.write(`skipped power cuts and disk faults: ${reason}\n`);

const seed = 1;

/** Cuts a member's power 8 times; returns the number of cuts that revealed no problem. */
async function survivedCuts(flags: readonly string[]): Promise<number> {
  await using session = await Session.open(1, { seed, flags: ["--snapshot-count=20", ...flags] });
  await session.start(0);
  await session.write(60);
  await session.compactAndDefragment(0);
  await session.write(60);
  const recording = await session.finish();
  try {
    const numbers = [0, 1, 2, 3, 4, 5, 6, 7];
    const lines: string[] = [];
    const failures = await cutPower(recording, { seed, numbers, print: (line) => lines.push(line) });
    if (flags.length === 0) expect(lines).toEqual([]);
    return numbers.length - failures.length;
  } finally {
    fs.rmSync(recording.folder, { recursive: true, force: true });
  }
}

describe.skipIf(reason !== undefined)("a disk", () => {
  it("that loses power keeps every acknowledged write", async () => {
    expect(await survivedCuts([])).toBe(8);
  });

  it("that is never synced loses acknowledged writes, which shows that these tests can fail", async () => {
    expect(await survivedCuts(["--unsafe-no-fsync"])).toBeLessThan(8);
  });

  it.each(["write to the log", "sync of the log", "disk full for the database"])(
    "with a failure (%s) may end the member, but loses no acknowledged write",
    async (about) => {
      const kind = faultKinds.find((one) => one.about === about) as (typeof faultKinds)[number];
      const { failed, problems } = await runWithFault(kind, 2, { members: 1, seed });
      expect(problems).toEqual([]);
      expect(failed).not.toEqual([]);
    },
  );
});
