import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { VirtualClock } from "../../lib/clock.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import { type Backend, SnapStore } from "../../storage/index.ts";
import { logger, removeFolders, temporaryFolder, writeSnapshotFile } from "../../storage/testing/small-members.ts";
import { RESERVE_BYTES, ReceivedDatabases } from "./received-databases.ts";

afterEach(() => {
  vi.restoreAllMocks();
  removeFolders();
});

/** The disk has room for a conversion only without the old file. */
async function onTightDisk() {
  const dir = temporaryFolder();
  const clock = new VirtualClock();
  const sent = path.join(dir, "sent.db");
  await writeSnapshotFile(sent, false);
  const oldFile = path.join(dir, "db.lmdb");
  fs.writeFileSync(oldFile, Buffer.alloc(2 * RESERVE_BYTES, 1));
  const stats = fs.statfsSync(dir);
  const blocks = Math.ceil((RESERVE_BYTES + 4096) / stats.bsize);
  vi.spyOn(fs, "statfsSync").mockReturnValue({ ...stats, bavail: blocks, bfree: blocks });
  const usage = { hasOpenSnapshot: false };
  const old = { path: oldFile, usage: usage as Backend["usage"] };
  const received = new ReceivedDatabases(new SnapStore({ dir, clock, logger }), clock, true, old);
  const save = () => received.save(fs.createReadStream(sent, { highWaterMark: 4096 }), 7);
  return { clock, oldFile, received, save, usage };
}

it("a catch-up counts the old file as room only once no download holds it", async () => {
  const { save, usage } = await onTightDisk();
  usage.hasOpenSnapshot = true;
  await expect(save()).rejects.toThrow(/no space left on device.*snapshot download/);
  usage.hasOpenSnapshot = false;
  expect(await save()).toBeGreaterThan(0);
});

it("a catch-up does not count an old file that has a second name", async () => {
  const { oldFile, save } = await onTightDisk();
  fs.linkSync(oldFile, `${oldFile}.copy`);
  await expect(save()).rejects.toThrow("no space left on device");
});

it("a catch-up waits for a download that has begun after the check", async () => {
  const { clock, received, save, usage } = await onTightDisk();
  await save();
  usage.hasOpenSnapshot = true;
  const waiting = received.untilRoom(logger).then(() => usage.hasOpenSnapshot);
  await yieldToEventLoop();
  usage.hasOpenSnapshot = false;
  clock.advance(1000);
  expect(await waiting).toBe(false);
});
