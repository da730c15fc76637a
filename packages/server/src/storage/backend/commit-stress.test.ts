import path from "node:path";
import { afterEach, expect, it } from "vitest";
import { runLoad } from "../testing/commit-stress.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";

afterEach(removeFolders);

// Each of these fails with lmdb 3.5.9: by a failed commit, by a damaged list, and by SIGABRT.
it.each([
  ["steady", 19],
  ["stalled", 28],
  ["download", 3],
] as const)("lmdb accounts for every page under the load %s with seed %d", async (load, seed) => {
  await expect(runLoad(path.join(temporaryFolder(), "db.lmdb"), load, seed)).resolves.toBeUndefined();
});
