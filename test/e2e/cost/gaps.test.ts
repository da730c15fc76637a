/** A backup that runs from cron beside a cluster that compacts has a gap and a base snapshot for each run. */
import { randomBytes } from "node:crypto";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { expect, it } from "vitest";
import { Member, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";
import { runCounted } from "./meter.ts";

const VALUES = { count: 4, bytes: 5e5 };

it.skipIf(process.platform !== "linux")("deletions and revert read old gaps of a backup only on request", async () => {
  using folder = temporaryFolder("gaps");
  const dataDir = path.join(folder.path, "data");
  await using member = await Member.start({ bin: realBin ?? ourBin, dataDir, flags: ["--unsafe-no-fsync"] });
  await using client = await connect({ endpoints: [member.endpoint] });
  const repository = path.join(folder.path, "repository");
  const options = {
    bin: ourBin,
    cwd: folder.path,
    env: { ETCDCTL_ENDPOINTS: member.endpoint, XDG_STATE_HOME: folder.path },
  };
  const ctl = (line: string) => run("etcdctl", line.split(" "), options);
  async function backUpAfterGap(): Promise<void> {
    for (const value of ["1", "2"]) await client.put("/tick", value);
    await client.kv.compact((await client.put("/tick", "3")).modRevision, { physical: true });
    // Free pages would make the later bases larger.
    await client.maintenance.defragment();
    expect((await ctl(`backup run ${repository} --once`)).code).toBe(0);
  }
  async function bytesReadAfterLossOf(key: string) {
    const { header } = await client.kv.delete(key);
    const read = (...words: string[]) => runCounted([...words, `--from=${repository}`], options, "rchar");
    return {
      list: await read("deletions"),
      revert: await read("revert", `--deletion=${header!.revision}`, "--dry-run"),
    };
  }
  for (let i = 0; i < VALUES.count; i++) await client.put(`/large/${i}`, randomBytes(VALUES.bytes));
  for (const key of ["/early/key", "/late/key"]) await client.put(key, "value");
  for (let i = 0; i < 2; i++) await backUpAfterGap();
  const few = await bytesReadAfterLossOf("/early/key");
  for (let i = 0; i < 2; i++) await backUpAfterGap();
  const many = await bytesReadAfterLossOf("/late/key");
  for (const job of ["list", "revert"] as const)
    expect.soft(many[job] - few[job], job).toBeLessThan(VALUES.count * VALUES.bytes);

  const [, search = ""] =
    /2 older gaps.* run: \S+ (.*)/.exec((await ctl(`deletions --from=${repository}`)).stderr) ?? [];
  const [, id] = /--deletion=(\d+):\/early\//.exec((await ctl(search)).stdout) ?? [];
  expect((await ctl(`revert --deletion=${id} --from=${repository}`)).code).toBe(0);
  expect(await client.get("/early/key").string()).toBe("value");
});
