/** A backup that runs from cron beside a cluster that compacts has a gap and a base snapshot for each run. */
import { randomBytes } from "node:crypto";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { expect, it } from "vitest";
import { followAdvice } from "../harness/advice.ts";
import { Member, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";
import { runCounted } from "./meter.ts";

const VALUES = { count: 4, bytes: 5e5 };

it.skipIf(process.platform !== "linux")("deletions lists old losses, and reads no gap without one", async () => {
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
  const list = `deletions --from=${repository}`;
  const idsIn = (text: string): string[] => text.match(/(?<=--deletion=)\S+/g) ?? [];
  for (let i = 0; i < VALUES.count; i++) await client.put(`/large/${i}`, randomBytes(VALUES.bytes));
  await client.put("/late/key", "value");
  await backUpAfterGap();
  // No base has counted this key. The gap replaces it, and so leaves the number of keys as it is.
  await client.put("/early/key", "value");
  expect((await ctl(`backup run ${repository} --once`)).code).toBe(0);
  const early = `${(await client.kv.delete("/early/key")).header!.revision}:/early/`;
  await client.put("/early/key", "other");
  await backUpAfterGap();
  const late = `${(await client.kv.delete("/late/key")).header!.revision}:/late/`;
  const revert = `revert --deletion=${late} --from=${repository}`;

  async function bytesReadAfterTwoGaps() {
    for (let i = 0; i < 2; i++) await backUpAfterGap();
    const read = (line: string) => runCounted(line.split(" "), options, "rchar");
    return { list: await read(list), revert: await read(`${revert} --dry-run`) };
  }
  const [few, many] = [await bytesReadAfterTwoGaps(), await bytesReadAfterTwoGaps()];
  for (const job of ["list", "revert"] as const)
    expect.soft(many[job] - few[job], job).toBeLessThan(VALUES.count * VALUES.bytes);

  expect(idsIn((await ctl(list)).stdout)).toEqual([late, early]);
  if (hasScript) {
    const terminal = new Terminal([path.join(ourBin, "etcdctl"), ...list.split(" ")], options.env);
    await terminal.waitFor("Compared its end");
    expect([await terminal.end(), idsIn(terminal.shown)]).toEqual([0, [late]]);
    const [advice = ""] = /1 older gap .*/.exec(terminal.shown) ?? [];
    const values = { "etcdctl ": "2> /dev/null etcdctl-ts " };
    expect(idsIn(await followAdvice(advice, { ...options, values }))).toEqual([late, early]);
  }
  expect((await ctl(revert)).code).toBe(0);
  expect(await client.get("/late/key").string()).toBe("value");
});
