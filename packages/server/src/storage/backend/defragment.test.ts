import path from "node:path";
import { afterAll, expect, it } from "vitest";
import { utf8Bytes } from "../../lib/bytes.ts";
import { VirtualClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { openBackend } from "./index.ts";

afterAll(removeFolders);

it("buffered deletions are committed before the copy, so that the new file has no room for their rows", async () => {
  const file = path.join(temporaryFolder(), "db.lmdb");
  const options = { path: file, clock: new VirtualClock(), logger: silentLogger, onFatal: () => {} };
  await using backend = await openBackend({ ...options, commits: "inline", mapSizeBytes: 2 ** 30 });
  backend.write((tx) => tx.put("lease", utf8Bytes("large"), Buffer.alloc(2 ** 22)));
  await backend.flush();
  backend.write((tx) => tx.delete("lease", utf8Bytes("large")));
  expect((await backend.defragment()).afterBytes).toBeLessThan(2 ** 20);
});
