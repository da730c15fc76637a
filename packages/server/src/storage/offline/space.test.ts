import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it } from "vitest";
import { BoltWriter } from "../bolt/writer.ts";
import { plannedDbSize } from "../convert/convert.ts";
import { openStore } from "../convert/store.ts";
import { revisionKey } from "../schema/index.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { bytesToWrite } from "./space.ts";

afterEach(removeFolders);

it("bytesToWrite() allows for a result that is larger than a file with pages of 64 kB", () => {
  const file = path.join(temporaryFolder(), "db");
  const descriptor = fs.openSync(file, "w");
  const write = (bytes: Uint8Array, position: number) => fs.writeSync(descriptor, bytes, 0, bytes.length, position);
  const writer = new BoltWriter({ write }, { pageSizeBytes: 65_536 });
  const rows = writer.bucket("key");
  for (let main = 2; main < 10_000; main++) rows.put(revisionKey(main, 0), Buffer.alloc(2_100));
  rows.finish();
  const sizeBytes = writer.finish();
  fs.closeSync(descriptor);

  using store = openStore(file, "bbolt");
  const resultBytes = plannedDbSize(store, { to: "bbolt" });
  expect(resultBytes).toBeGreaterThan(1.1 * sizeBytes);
  expect(bytesToWrite({ path: file, from: "bbolt", to: "bbolt" })).toBeGreaterThanOrEqual(resultBytes);
});
