import fs from "node:fs";
import path from "node:path";
import { afterAll, expect, it } from "vitest";
import { utf8Bytes } from "../../../lib/bytes.ts";
import { systemClock } from "../../../lib/clock.ts";
import { silentLogger } from "../../../lib/log.ts";
import { openBackend } from "../../backend/index.ts";
import { removeFolders, temporaryFolder } from "../../testing/small-members.ts";
import { startFindingDamage } from "./in-background.ts";

afterAll(removeFolders);

it("a large database is checked in another thread, with the same result", async () => {
  const file = path.join(temporaryFolder(), "db.lmdb");
  const options = { path: file, clock: systemClock, logger: silentLogger, onFatal: () => {}, unsafeNoFsync: true };
  const backend = await openBackend({ ...options, commits: "inline", mapSizeBytes: 2 ** 30 });
  backend.write((tx) => tx.put("lease", utf8Bytes("large"), Buffer.alloc(33 * 2 ** 20)));
  await backend.close();
  const outcome = () => Promise.race([startFindingDamage(file, true), Promise.resolve().then(() => "running")]);
  expect(await outcome()).toBe("running");
  expect(await startFindingDamage(file, true)).toBeUndefined();

  const descriptor = fs.openSync(file, "r+");
  fs.writeSync(descriptor, "x", 2 ** 24);
  fs.closeSync(descriptor);
  const found = await startFindingDamage(file, true);
  expect(found).toMatchObject({ extent: "rows" });
  expect(found).toEqual(await startFindingDamage(file, false));
});
