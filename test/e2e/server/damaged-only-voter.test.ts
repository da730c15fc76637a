import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { followAdvice, serves } from "../harness/advice.ts";
import { ctl } from "../harness/cluster.ts";
import { Member, must, temporaryFolder } from "../harness/processes.ts";

test("a damaged only voter without its whole log advises a salvage, which keeps its latest writes", async () => {
  using folder = temporaryFolder("only-voter");
  const cwd = folder.path;
  const startFrom = async (snapshot: string, name: string) => {
    await must("etcdutl", ["snapshot", "restore", snapshot, `--data-dir=${name}`], { cwd });
    return Member.start({ dataDir: path.join(cwd, name) });
  };
  await using old = await startFrom(
    path.join(import.meta.dirname, "../../conformance/testdata/fixtures/small.db"),
    "old",
  );
  await ctl(old, "put", "late", "write");
  await old.stop();
  fs.writeFileSync(path.join(old.dataDir, "member/snap/db.lmdb"), Buffer.alloc(8192, 0xff), { flag: "r+" });
  await using damaged = await Member.launch({ dataDir: old.dataDir });
  await damaged.ended();
  await followAdvice(damaged.log, {
    cwd,
    only: /salvage/,
    // The server's package installs the tools under their stock names.
    values: { etcdutl: "etcdutl-ts", DATA_DIR: "old" },
    exitCodes: [0, 20],
    async check() {
      await using salvaged = await startFrom("salvaged.db", "new");
      await serves(salvaged);
      expect(await ctl(salvaged, "get", "late")).toBe("late\nwrite\n");
    },
  });
});
