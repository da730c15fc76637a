/** The same writes and compactions against etcd and this server, each on a disk of the recommended size. */
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { Auth, KV, type Init, type RequestOp } from "@etcd-ts/client/wire";
import { expect, onTestFinished, test } from "vitest";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { Member, ourBin, realBin, temporaryFolder } from "../harness/processes.ts";
import { hasSmallDisks, QUOTAS_PER_DISK, smallDisk } from "../harness/small-disk.ts";

const QUOTA_BYTES = Number(process.env["ETCD_TS_CHURN_QUOTA_MB"] ?? 8) * 1e6;
const SEED = Number(process.env["ETCD_TS_SEED"] ?? 1);
const CALL = { timeoutMs: 600_000 };

async function memberOnDisk(bin: string) {
  const folder = temporaryFolder("churn");
  onTestFinished(() => folder[Symbol.dispose]());
  const dataDir = path.join(folder.path, "data");
  const disk = await smallDisk(dataDir, QUOTAS_PER_DISK * QUOTA_BYTES, bin);
  onTestFinished(() => disk[Symbol.dispose]());
  const flags = [`--quota-backend-bytes=${QUOTA_BYTES}`, `--wal-dir=${disk.outside}/wal`, "--unsafe-no-fsync"];
  const member = await Member.start({ bin: disk.bin, dataDir, flags });
  onTestFinished(() => member.kill());
  const client = await connect({ endpoints: member.endpoint });
  onTestFinished(() => client.close());
  const at = { ...CALL, endpoint: member.endpoint };
  let roles = 0;
  return {
    member,
    client,
    defragment: () => client.maintenance.defragment(at),
    async compact() {
      const { header } = await client.maintenance.status(at);
      await client.call(KV.methods.compact, { revision: header?.revision, physical: true }, CALL);
    },
    async disarm() {
      const { alarms } = await client.maintenance.alarmList(CALL);
      for (const { memberId, alarm } of alarms) await client.maintenance.alarmDisarm(memberId, alarm, CALL);
    },
    async sizes() {
      // etcd counts released pages as free only after later commits. No quota refuses a new role, and a hash commits it.
      for (let commits = 0; commits < 3; commits++) {
        await client.call(Auth.methods.roleAdd, { name: `role-${roles++}` }, CALL);
        await client.maintenance.hash(at);
      }
      const { dbSize, dbSizeInUse } = await client.maintenance.status(at);
      return { size: dbSize, free: dbSize - dbSizeInUse };
    },
  };
}

/** `lasting`: the percentage of writes that create a key that stays. `history`: the share of the quota between compactions. */
const MIXES = [
  { name: "heartbeats between lasting keys", sizes: [900], lasting: 25, history: 0.1 },
  { name: "Pods with a long history", sizes: [4200, 4700, 5200, 5700], lasting: 2, history: 0.5 },
  { name: "small values", sizes: [100, 300, 600], lasting: 10, history: 0.25 },
  { name: "values of all sizes", sizes: [100, 100, 700, 1400, 2100, 9000, 60_000], lasting: 15, history: 0.3 },
];

type Sizes = { size: number; free: number };
const RULES = [
  ({ size, free }: Sizes) => free > 0.3 * size,
  ({ size, free }: Sizes) => free > 0.5 * size,
  ({ size, free }: Sizes) => free > 0.2 * QUOTA_BYTES && free > 0.3 * size,
];

test.runIf(realBin && hasSmallDisks).each(MIXES)(
  "with $name, neither server exits, and a rule that finds etcd's free space finds ours",
  async ({ sizes, lasting, history }) => {
    const theirs = await memberOnDisk(realBin as string);
    const ours = await memberOnDisk(ourBin);
    const both = [theirs, ours];
    const random = new SeededRandom(SEED);
    const values = sizes.map((size) => Buffer.alloc(size, "x"));
    let [written, compactedAt, batch, selections, isFull] = [0, 0, 0, 0, false];
    let success: Init<RequestOp>[] = [];
    while (written < 2 * QUOTA_BYTES && !isFull) {
      success = Array.from({ length: 50 }, (_, i) => {
        const key = Buffer.from(random.below(100) < lasting ? `/lasting/${batch}/${i}` : `/renewed/${i}`);
        const value = values[random.below(values.length)] as Buffer;
        written += key.length + value.length + 50;
        return { request: { kind: "requestPut" as const, value: { key, value } } };
      });
      batch++;
      for (const result of await Promise.allSettled(
        both.map(({ client }) => client.call(KV.methods.txn, { success }, CALL)),
      )) {
        if (result.status === "fulfilled") continue;
        expect(result.reason.message).toContain("database space exceeded");
        isFull = true;
      }
      if (isFull || written - compactedAt < history * QUOTA_BYTES) continue;
      compactedAt = written;
      await Promise.all(both.map(({ compact }) => compact()));
      const [etcd, own] = [await theirs.sizes(), await ours.sizes()];
      for (const rule of RULES) if (rule(etcd)) expect(own, `${rule} at ${JSON.stringify(etcd)}`).toSatisfy(rule);
      selections += RULES.filter((rule) => rule(etcd)).length;
    }
    expect(selections).toBeGreaterThan(0);
    // One server may have refused the last batch, so both get it again before their sizes are compared.
    for (const { client, compact, defragment, disarm } of both) {
      await defragment();
      await disarm();
      await client.call(KV.methods.txn, { success }, CALL);
      await compact();
      await defragment();
    }
    expect((await ours.sizes()).size).toBeLessThanOrEqual((await theirs.sizes()).size);
    expect(both.map(({ member }) => member.isRunning)).toEqual([true, true]);
  },
  3_600_000,
);
