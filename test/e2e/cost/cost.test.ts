/**
 * What everyday jobs cost beside a stock etcd. A job fails if one of its counts has grown by more than half over that
 * in expected.txt. `UPDATE_GOLDEN=1` records the counts again, also those of etcd's tool; review the difference.
 */
import path from "node:path";
import { type Client, connect, putOp } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Member, must, ourBin, realBin, temporaryFolder } from "../harness/processes.ts";
import { fillProduction } from "../harness/production-data.ts";
import { type Row, readExpected, writeExpected } from "./expected.ts";
import { type Cost, costOf, runCounted } from "./meter.ts";

const GROWTH_MAX = 1.5;
/** Covers the rounding in the file, and the cache of bytecode that a first run writes. */
const SLACK: Cost = { requests: 0, megabytes: 0.02, snapshots: 0, diskMegabytes: 4 };
/** Larger than every size at which the tools change their method. */
const DATABASE_BYTES_MIN = 70e6;
const SMALL_KEYS = 40_000;
const isRecording = process.env["UPDATE_GOLDEN"] === "1";

type User = "root" | "reader";

interface Job {
  /** `reader` may read only /app/. */
  readonly user: User;
  /** The arguments of etcdctl, or the name of `call`. */
  readonly line: string;
  readonly call?: (client: Client) => Promise<unknown>;
  /** Whether etcd's own etcdctl has the command. */
  readonly isInEtcd?: boolean;
  readonly code?: number;
  /** Tells two jobs with the same line apart. */
  readonly after?: string;
  /** Runs first, and is not counted. */
  readonly prepare?: (client: Client) => Promise<unknown>;
  /** The job asks again while it waits, so its requests depend on the speed of the machine, and are not compared. */
  readonly isPolling?: boolean;
}

/** Writes revisions of five small keys each. */
const writing = (revisions: number) => async (client: Client) => {
  const success = (node: number) => Array.from({ length: 5 }, (_, i) => putOp(`/leases/node-${node}/${i}`, "beat"));
  for (let done = 0; done < revisions; done += 100)
    await Promise.all(
      Array.from({ length: 100 }, (_, node) => client.call(KV.methods.txn, { success: success(node) })),
    );
};

const isInEtcd = true;
/** In the order in which they run. Those that change the cluster come last. */
const JOBS: readonly Job[] = [
  { user: "root", line: "get /app/team-1/route-1", isInEtcd },
  { user: "root", line: "get --prefix /app/team-1/route-1", isInEtcd },
  { user: "root", line: "get --prefix /app/", isInEtcd },
  { user: "reader", line: "get --prefix /app/", isInEtcd },
  { user: "root", line: "get --prefix /prod/", isInEtcd },
  { user: "root", line: "get --prefix / --keys-only", isInEtcd },
  { user: "root", line: "get --prefix /prod/ --limit=10", isInEtcd },
  { user: "root", line: "get --prefix / --count-only -w fields", isInEtcd },
  { user: "root", line: "get --prefix /app/ --sort-by=MODIFY --order=DESCEND --limit=3", isInEtcd },
  { user: "reader", line: "get --prefix /app/ --sort-by=CREATE", isInEtcd },
  { user: "root", line: "get /prod/pods/ --grep needle" },
  { user: "root", line: "get --match /app/*/route-7" },
  { user: "root", line: "ls /" },
  { user: "reader", line: "ls /app/ -l" },
  { user: "root", line: "ls /prod/ -r" },
  { user: "root", line: "export" },
  { user: "reader", line: "export --prefix /app/" },
  { user: "root", line: "space" },
  { user: "reader", line: "space /app/" },
  { user: "root", line: "del --prefix /app/ --dry-run" },
  { user: "root", line: "history /app/color" },
  { user: "root", line: "history /app/gone" },
  { user: "reader", line: "history /app/gone" },
  { user: "root", line: "history /mistyped", code: 1 },
  { user: "root", line: "history --prefix /app/site/" },
  { user: "root", line: "history --prefix /leases/" },
  { user: "root", line: "deletions /app/site/" },
  { user: "reader", line: "deletions /app/site/" },
  { user: "root", line: "endpoint status", isInEtcd },
  { user: "root", line: "member list", isInEtcd },
  { user: "root", line: "snapshot save saved.db", isInEtcd },
  { user: "root", line: "deletions /app/ --from=saved.db" },
  { user: "root", line: "getAll().strings()", call: (client) => client.getAll("/app/").strings() },
  { user: "reader", line: "getAll().strings()", call: (client) => client.getAll("/app/").strings() },
  { user: "reader", line: "getAll().keys()", call: (client) => client.getAll("/app/").keys() },
  { user: "reader", line: "cache()", call: async (client) => (await client.cache("/app/")).close() },
  { user: "root", line: "put /app/color green", isInEtcd },
  { user: "root", line: "backup run repository --once", isPolling: true },
  {
    user: "root",
    line: "backup run repository --once",
    after: "3,000 revisions",
    prepare: writing(3_000),
    isPolling: true,
  },
  {
    user: "root",
    line: "backup run repository --once",
    after: "25,000 revisions",
    prepare: writing(25_000),
    isPolling: true,
  },
];

const nameOf = ({ user, line, call, after }: Job): string =>
  `${user}: ${call ? "client." : "etcdctl "}${line}${after ? `, after ${after}` : ""}`;

async function fill(client: Client): Promise<void> {
  await fillProduction(client, { bytes: 65e6 });
  for (let first = 0; first < SMALL_KEYS; first += 1_000) {
    const route = (i: number) => putOp(`/app/team-${i % 40}/route-${i}`, "v".repeat(200));
    await client.call(KV.methods.txn, { success: Array.from({ length: 1_000 }, (_, i) => route(first + i)) });
  }
  for (const color of ["red", "blue"]) await client.put("/app/color", color);
  for (const key of ["/app/gone", "/app/site/a", "/app/site/b"]) await client.put(key, "value");
  await client.kv.delete("/app/gone");
  await client.kv.delete("/app/site/", { prefix: true });
  // A minute of the heartbeats of 400 nodes.
  for (let round = 0; round < 26; round++)
    await Promise.all(Array.from({ length: 100 }, (_, node) => client.put(`/leases/node-${node}`, `round ${round}`)));
}

describe.skipIf(!realBin || process.platform !== "linux")("the cost beside a stock etcd", () => {
  const expected = readExpected();
  let folder: ReturnType<typeof temporaryFolder>;
  let member: Member;
  const envOf = (user: User) => ({
    ETCDCTL_ENDPOINTS: member.endpoint,
    ETCDCTL_USER: `${user}:secret`,
    ETCDCTL_COMMAND_TIMEOUT: "120s",
    ETCDCTL_DIAL_TIMEOUT: "60s",
    TMPDIR: folder.path,
    XDG_STATE_HOME: folder.path,
  });

  beforeAll(async () => {
    folder = temporaryFolder("cost");
    const flags = ["--unsafe-no-fsync", "--log-level=error", "--bcrypt-cost=4", "--max-txn-ops=1000"];
    member = await Member.start({ bin: realBin!, dataDir: path.join(folder.path, "data"), flags });
    await using client = await connect({ endpoints: [member.endpoint] });
    await fill(client);
    expect((await client.maintenance.status()).dbSizeInUse).toBeGreaterThan(DATABASE_BYTES_MIN);
    for (const line of [
      "user add root:secret",
      "user grant-role root root",
      "user add reader:secret",
      "role add app",
      "role grant-permission app --prefix read /app/",
      "user grant-role reader app",
      "auth enable",
    ])
      await must("etcdctl", [`--endpoints=${member.endpoint}`, ...line.split(" ")], { bin: realBin! });
  }, 600_000);

  afterAll(async () => {
    await member?.kill();
    folder[Symbol.dispose]();
    if (isRecording) writeExpected(JOBS.map((job) => [nameOf(job), expected.get(nameOf(job))!]));
  });

  const count = ({ user, line, call, code }: Job, bin: string): Promise<Cost> =>
    costOf(member, async () => {
      if (!call) return runCounted(line.split(" "), { bin, cwd: folder.path, env: envOf(user), code });
      const options = { username: user, password: "secret", dialTimeoutMs: 60_000 };
      await using client = await connect({ endpoints: [member.endpoint], ...options });
      await call(client);
      return 0;
    });

  it.each(JOBS.map((job) => [nameOf(job), job] as const))("%s", async (name, job) => {
    if (job.prepare) {
      await using client = await connect({
        endpoints: [member.endpoint],
        username: "root",
        password: "secret",
        dialTimeoutMs: 60_000,
      });
      await job.prepare(client);
    }
    const ours = await count(job, ourBin);
    if (isRecording) expected.set(name, { ours, theirs: job.isInEtcd ? await count(job, realBin!) : undefined });
    const row: Row | undefined = expected.get(name);
    if (!row) throw new Error("expected.txt has no line for this job; record it with UPDATE_GOLDEN=1");
    for (const each of Object.keys(SLACK) as (keyof Cost)[])
      if (each !== "requests" || !job.isPolling)
        expect.soft(ours[each], each).toBeLessThanOrEqual(GROWTH_MAX * row.ours[each] + SLACK[each]);
  });
});
