// Every recipe against every event, directly and through `etcd grpc-proxy`. Each event has one cluster, on which all
// recipes wait at once. Each ends with the right result or with one of the errors listed here.
import fs from "node:fs";
import path from "node:path";
import { type Client, connect, Mutex, PermissionType } from "@etcd-ts/client";
import { Auth, Election, Lock } from "@etcd-ts/client/wire";
import { describe, expect, it } from "vitest";
import { GrpcProxy } from "../harness/grpc-proxy.ts";
import { Member, must, ourBin, realBin, temporaryFolder, until, WAIT_LIMIT_MS } from "../harness/processes.ts";
import { recipes } from "../harness/recipes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";

interface Scene {
  readonly cluster: TestCluster;
  readonly root: Client;
  /** The member that has all streams of the direct client, and some of the proxy. */
  readonly victim: Slot;
  readonly others: readonly Slot[];
  readonly snapshot: string;
}

interface Row {
  readonly victim: "leader" | "follower";
  run(scene: Scene): Promise<unknown>;
  /** The outcomes of the recipes that may have another one than "ok". */
  readonly outcomes: Partial<Record<keyof typeof recipes, RegExp>>;
}

/** A call that waits on a member cannot move to another, and a commit that is sent to it has an unknown outcome. */
const FAILED = /^(ok|Unavailable|Stopped|NoLeader|ContextCanceled|Timeout\w*|LeaderChanged)$/;
const MEMBER_FAILS = { Lock: FAILED, Campaign: FAILED, Observe: FAILED, transaction: FAILED };

/** A new password ends the tokens, and on etcd-ts also the streams that were opened with them. */
const endTokens = ({ root }: Scene) => root.auth.userChangePassword("app", "pw");
const killAll = ({ cluster }: Scene, slots: readonly Slot[]) => Promise.all(slots.map((slot) => cluster.kill(slot)));
const startAll = ({ cluster }: Scene, slots: readonly Slot[]) =>
  Promise.all(slots.map((slot) => cluster.restart(slot)));

const events: Record<string, Row> = {
  "token expiry": { victim: "follower", run: endTokens, outcomes: { Observe: /^(ok|InvalidAuthToken)$/ } },
  "compaction, and a reconnect": {
    victim: "follower",
    async run(scene) {
      await scene.root.put("busy", 1);
      await scene.root.kv.compact((await scene.root.put("busy", 2)).modRevision, { physical: true });
      await scene.victim.member?.stop();
    },
    outcomes: { ...MEMBER_FAILS, watch: /^(ok|Compacted)$/ },
  },
  "leader loss": { victim: "leader", run: (scene) => killAll(scene, [scene.victim]), outcomes: MEMBER_FAILS },
  "quorum loss": {
    victim: "follower",
    async run(scene) {
      const { root, victim, others } = scene;
      root.setEndpoints([victim.endpoint]);
      const watch = root.kv.watch({ key: Buffer.from("busy") }, { requireLeader: true, createdNotify: true });
      const responses = watch[Symbol.asyncIterator]();
      await responses.next();
      await killAll(scene, others);
      await expect(responses.next()).rejects.toMatchObject({ kind: "NoLeader" });
      await startAll(scene, others);
    },
    outcomes: MEMBER_FAILS,
  },
  "frozen member": {
    victim: "follower",
    run: async ({ cluster, victim }) => cluster.pause(victim),
    outcomes: MEMBER_FAILS,
  },
  partition: {
    victim: "leader",
    async run({ cluster, victim, others }) {
      const names = others.map(({ name }) => name);
      cluster.network.isolate(victim.name, names, "hold");
    },
    outcomes: MEMBER_FAILS,
  },
  "restart with expired tokens": {
    victim: "follower",
    async run(scene) {
      await endTokens(scene);
      await killAll(scene, scene.cluster.slots);
      await startAll(scene, scene.cluster.slots);
    },
    outcomes: { ...MEMBER_FAILS, Observe: new RegExp(`${FAILED.source}|^InvalidAuthToken$`) },
  },
  "restore to an older revision": {
    victim: "follower",
    async run(scene) {
      const { slots } = scene.cluster;
      await killAll(scene, slots);
      for (const { bin, name, dataDir, peerUrl, flags } of slots) {
        fs.rmSync(dataDir, { recursive: true });
        // With the same token, the cluster keeps its ID.
        const same = ["--initial-cluster", "--initial-cluster-token"].map(
          (flag) => `${flag}=${flags[flags.indexOf(flag) + 1]}`,
        );
        const own = [`--name=${name}`, `--data-dir=${dataDir}`, `--initial-advertise-peer-urls=${peerUrl}`];
        await must("etcdutl", ["snapshot", "restore", scene.snapshot, ...own, ...same], { bin });
      }
      await startAll(scene, slots);
    },
    outcomes: {
      ...MEMBER_FAILS,
      watch: /^Restored$/,
      lease: /^ended$/,
      "held lock": /^lost$/,
      lock: /^SessionExpired$/,
      campaign: /^ElectionNotLeader$/,
    },
  },
};

/** Lets `count` callers wait until all have arrived and `action` has run. */
function barrier(count: number, action: () => Promise<unknown>): () => Promise<void> {
  let open = () => {};
  const done = new Promise<void>((resolve) => (open = resolve)).then(action);
  return async () => {
    if (--count === 0) open();
    await done;
  };
}

async function enableAuth({ auth }: Client): Promise<void> {
  await auth.userAdd("root", "pw");
  await auth.userGrantRole("root", "root");
  await auth.roleAdd("app");
  await auth.roleGrantPermission("app", PermissionType.ReadWrite, "app/", { prefix: true });
  await auth.userAdd("app", "pw");
  await auth.userGrantRole("app", "app");
  await auth.enable();
}

const endpointsOf = (slots: readonly Slot[]): string[] => slots.map(({ endpoint }) => endpoint);
const login = (username: string, endpoints: readonly string[]) =>
  connect({ endpoints, username, password: "pw", dialTimeoutMs: WAIT_LIMIT_MS });

describe.for([
  { server: "etcd-ts", bin: ourBin },
  { server: "etcd 3.5", bin: realBin },
  { server: "etcd 3.7", bin: process.env["ETCD_REAL_37_BIN"] },
])("$server", ({ bin }) => {
  it.skipIf(!bin).for(Object.keys(events))(
    "every recipe ends with its result or a clear error after %s",
    async (name) => {
      const row = events[name] as Row;
      const bins = Array<string>(3).fill(bin as string);
      await using cluster = await TestCluster.start({ bins, hasProxies: true, flags: ["--bcrypt-cost=4"] });
      const leader = await cluster.leader();
      const victim = cluster.slots.find((slot) => (slot === leader) === (row.victim === "leader")) as Slot;
      const others = cluster.slots.filter((slot) => slot !== victim);
      await enableAuth(await cluster.client);
      await using proxy = await GrpcProxy.start(cluster.folder.path, [`--endpoints=${endpointsOf(cluster.slots)}`]);
      await using root = await login("root", [leader.endpoint]);
      await using other = await login("root", endpointsOf(others));
      await using direct = await login("app", [victim.endpoint]);
      await using proxied = await login("app", [proxy.endpoint]);

      // A restored etcd holds calls with an older simple token, and clients of a proxy cannot tell that they must log in.
      const isProxyHeld = bin !== ourBin && name.startsWith("restore");
      const cells = Object.entries(isProxyHeld ? { direct } : { direct, proxied }).flatMap(([way, client]) =>
        Object.entries(recipes).map(([recipe, play]) => ({ name: `app/${way} ${recipe}`, recipe, play, client })),
      );
      const snapshot = path.join(cluster.folder.path, "snapshot.db");
      const snapshotTaken = barrier(cells.length, async () => {
        // A snapshot has what its member has applied.
        await root.get("busy");
        await fs.promises.writeFile(snapshot, root.maintenance.snapshot());
      });
      const event = barrier(cells.length, async () => {
        direct.setEndpoints(endpointsOf(cluster.slots));
        await row.run({ cluster, root, victim, others, snapshot });
        await until("the others take writes", () => other.put("busy", 3, { timeoutMs: 2_000 }));
      });
      const outcomes: Record<string, string> = {};
      for (const { name, play, client } of cells) {
        play({ client, other, name, snapshotTaken, event }).then(
          (outcome) => (outcomes[name] = outcome),
          (error: unknown) => (outcomes[name] = `wrong: ${error}`),
        );
      }
      await until("all recipes have ended", () => Object.keys(outcomes).length === cells.length).catch(() => {});
      const allowed = (recipe: string) => expect.stringMatching(row.outcomes[recipe as keyof typeof recipes] ?? /^ok$/);
      // A copy, because a recipe that still waits ends with Canceled when its client closes, before the report is made.
      expect({ ...outcomes }).toEqual(Object.fromEntries(cells.map(({ name, recipe }) => [name, allowed(recipe)])));
    },
  );
});

it("the server's Lock and Campaign calls outlive a change of users, and leave no key when they are cancelled", async () => {
  using folder = temporaryFolder("long-waits");
  await using member = await Member.start({ dataDir: path.join(folder.path, "data"), flags: ["--bcrypt-cost=4"] });
  // This client cannot log in again, so the server has to cope alone.
  await using plain = await connect({ endpoints: member.endpoint });
  await enableAuth(plain);
  await using root = await login("root", [member.endpoint]);
  for (const method of [Lock.methods.lock, Election.methods.campaign]) {
    const name = Buffer.from(`app/${method.name}`);
    const untilQueued = (count: number) =>
      until(`${count} keys are queued`, async () => (await root.getAll(name).count()) === count);
    const holder = new Mutex({ client: root, leaseId: (await root.lease.grant(600)).id }, name);
    await holder.lock();
    const { token } = await plain.call(Auth.methods.authenticate, { name: "app", password: "pw" });
    const wait = async (place: number, signal?: AbortSignal) => {
      const { id: lease } = await root.lease.grant(600);
      const outcome = plain.call<object, unknown>(method, { name, lease }, { token, signal }).then(() => "ok", String);
      await untilQueued(place);
      return { lease, outcome };
    };
    const cancel = new AbortController();
    const [, expiring, patient] = [await wait(2, cancel.signal), await wait(3), await wait(4)];
    await root.auth.roleAdd(method.name);
    cancel.abort();
    await untilQueued(3);
    await root.lease.revoke(expiring.lease);
    expect(await expiring.outcome).toMatch(/session is expired|not leader/);
    await holder.unlock();
    expect(await patient.outcome).toBe("ok");
  }
});
