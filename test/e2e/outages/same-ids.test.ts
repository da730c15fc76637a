/** Directories of the real etcd whose IDs are equal, although their histories are not. */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { describe, expect, it } from "vitest";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { realBin } from "../harness/processes.ts";
import { type Machine, Site } from "./site.ts";

async function inspect({ cwd }: Site, ...words: string[]) {
  const { stdout, stderr } = await runInstalled("etcdutl", ["inspect", ...words, "-w", "json"], { cwd });
  expect(stderr).toBe("");
  const found = JSON.parse(stdout);
  return { ...found, problems: found.copies.map(({ problem }: { problem: string }) => problem) };
}

describe.skipIf(!realBin)("inspect", () => {
  it("counts a member that lags, but no majority that was rolled back or has started on empty disks", async () => {
    await using site = await Site.create();
    const [a, b, c] = site.all as [Machine, Machine, Machine];
    await site.start();
    await site.write(site.all, "first", 3);
    await site.kill();
    execFileSync("tar", ["-cf", "b.tar", "-C", b.dataDir, "."], { cwd: site.cwd });
    await site.start([a, b]);
    await site.write([a, b], "second", 3);
    await site.kill();
    const salvagesA = { commands: [expect.stringContaining(`salvage ${a.dataDir} `)] };
    expect(await inspect(site, `--data-dir=${a.dataDir}`, c.dataDir)).toMatchObject({ hasQuorum: true });
    expect(await inspect(site, a.dataDir, "b.tar", c.dataDir)).toMatchObject({
      problems: [null, "outdated", "outdated"],
      next: salvagesA,
    });
    const all = () => inspect(site, b.dataDir, c.dataDir, a.dataDir);
    for (const machine of [b, c]) site.wipe(machine);
    expect(await all()).toMatchObject({ problems: [null, "empty", "empty"], next: salvagesA });
    await site.start([b, c]);
    await site.kill();
    expect(await all()).toMatchObject({ clusters: [{ keys: 0 }, { keys: 7 }], next: salvagesA });
    // The new cluster gets the longer log, and the higher revision.
    await site.start([b, c]);
    await site.write([b, c], "fresh", 40);
    await site.kill();
    const { hasQuorum, clusters, next } = await all();
    expect([hasQuorum, clusters]).toMatchObject([false, [{ keys: 41 }, { keys: 7, members: ["m0", "m1", "m2"] }]]);
    await followAdvice(next.commands, { cwd: site.cwd, exitCodes: [0, 20] });
    expect(fs.readdirSync(site.cwd)).toEqual(expect.arrayContaining(["cluster-A.db", "cluster-B.db"]));
  });

  it("leaves the choice between a forced new cluster and the old majority", async () => {
    await using site = await Site.create();
    const [a, b, c] = site.all as [Machine, Machine, Machine];
    await site.start();
    await site.kill([a]);
    await site.write([b, c], "old", 3);
    await site.kill();
    await (await site.launch(a, "--force-new-cluster")).ready();
    await site.write([a], "forced", 1);
    await site.kill();
    const { next } = await inspect(site, a.dataDir, b.dataDir, c.dataDir);
    expect(next.text).toContain("You must choose");
  });
});
