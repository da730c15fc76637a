/** The client's recipes, each in the middle of a long wait. See `long-waits.test.ts`. */
import { type Client, Election, EtcdError, Mutex, toText } from "@etcd-ts/client";
import { codeOf, toBytes } from "@etcd-ts/client/internal";
import { Election as ElectionService, Lock as LockService } from "@etcd-ts/client/wire";
import { codeName } from "@etcd-ts/client/wire/internal";
import { expect } from "vitest";
import { until } from "./processes.ts";

export interface Stage {
  /** The client under test. */
  readonly client: Client;
  /** Plays everyone else, and uses only healthy members. */
  readonly other: Client;
  /** A key or prefix for this recipe alone. */
  readonly name: string;
  /** Resolves after the snapshot that a restore goes back to. Call it once. */
  snapshotTaken(): Promise<void>;
  /** Reports that the recipe waits, and resolves after the event. Call it once. */
  event(): Promise<void>;
}

/** Resolves with "ok", or with the name of the error that the recipe has reported. Rejects if the result is wrong. */
type Recipe = (stage: Stage) => Promise<string>;

const outcomeOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => "ok",
    (error: unknown) => {
      const code = codeOf(error);
      return error instanceof EtcdError ? error.kind : code === undefined ? String(error) : codeName(code);
    },
  );

const write = ({ other }: Stage, key: string, value: string) => until(`${key} is written`, () => other.put(key, value));

const untilQueued = ({ other, name }: Stage, count: number) =>
  until(`${name} has ${count} keys`, async () => (await other.getAll(`${name}/`).count()) === count);

/** Returns an owner of locks whose lease outlasts the test. */
const holderOf = async ({ other }: Stage) => ({ client: other, leaseId: (await other.lease.grant(600)).id });

/** Waits behind a holder. Whatever the outcome, no key may stay behind, although the waiter's lease lives on. */
function queueing(wait: (stage: Stage, session: Awaited<ReturnType<Client["session"]>>) => Promise<() => unknown>) {
  return async (stage: Stage): Promise<string> => {
    const first = new Mutex(await holderOf(stage), stage.name);
    await first.lock();
    const session = await stage.client.session({ ttlSeconds: 600 });
    await stage.snapshotTaken();
    let isFree = false;
    const outcome = outcomeOf(
      wait(stage, session).then((release) => {
        expect(isFree, "the first holder has released the lock").toBe(true);
        return release();
      }),
    );
    await untilQueued(stage, 2);
    await stage.event();
    isFree = true;
    await first.unlock();
    await untilQueued(stage, 0);
    return outcome;
  };
}

/** Follows the values of a leader; the last one must arrive. */
function observing(observe: (stage: Stage) => AsyncIterable<{ readonly kv?: { value: Uint8Array } | undefined }>) {
  return async (stage: Stage): Promise<string> => {
    const leader = new Election(await holderOf(stage), stage.name);
    await leader.campaign("old");
    await stage.snapshotTaken();
    await leader.proclaim("before");
    const seen: string[] = [];
    const follow = async () => {
      for await (const { kv } of observe(stage))
        if (kv && seen.push(toText(kv.value)) && seen.includes("after")) return;
      throw new Error("the observer has ended");
    };
    const outcome = outcomeOf(follow());
    await until("the leader is observed", () => seen.includes("before"));
    await stage.event();
    await until("the leader proclaims", () => leader.proclaim("after").then(() => true));
    await outcome;
    expect(seen.filter((value) => value === "before")).toHaveLength(1);
    return outcome;
  };
}

export const recipes = {
  async watch(stage) {
    await stage.snapshotTaken();
    const { modRevision } = await write(stage, stage.name, "before");
    const changes = stage.client.watch(stage.name, { startRevision: modRevision });
    await changes.next();
    const outcome = outcomeOf(changes.next().then(({ value }) => expect(value?.entry?.string()).toBe("after")));
    await stage.event();
    await write(stage, stage.name, "after");
    return outcome;
  },

  async cache(stage) {
    const [changed, added] = [`${stage.name}/changed`, `${stage.name}/added`];
    await write(stage, changed, "old");
    await stage.snapshotTaken();
    await write(stage, added, "new");
    await using cache = await stage.client.cache(`${stage.name}/`);
    await stage.event();
    await write(stage, changed, "after");
    const stored = [...(await stage.other.getAll(`${stage.name}/`).strings())].join();
    const cached = () => [...cache].map((entry) => [entry.key, entry.string()]).sort();
    await until(`${stage.name} is up to date`, () => cached().join() === stored);
    return "ok";
  },

  async lease(stage) {
    await stage.snapshotTaken();
    const { id } = await stage.client.lease.grant(24);
    const renewals = stage.client.lease.keepAlive(id, { aliveMs: 24_000 });
    await renewals.next();
    let count = 0;
    let hasEnded = false;
    const follow = async () => {
      for await (const _ of renewals) count++;
    };
    const end = outcomeOf(follow()).finally(() => (hasEnded = true));
    await stage.event();
    const before = count;
    await until("the lease is renewed or has ended", () => hasEnded || count > before);
    return hasEnded ? (await end).replace("ok", "ended") : "ok";
  },

  async "held lock"(stage) {
    const session = await stage.client.session({ ttlSeconds: 24 });
    await stage.snapshotTaken();
    // More revisions than the other recipes write after a restore, which would hide it.
    for (let i = 0; i < 50; i++) await write(stage, `${stage.name}-filler`, "");
    const mutex = new Mutex(session, stage.name);
    await mutex.lock();
    await stage.event();
    if ((await stage.other.get(mutex.key ?? "")) === null) await session.lost;
    return session.isLost ? "lost" : "ok";
  },

  lock: queueing(async ({ name }, session) => {
    const mutex = new Mutex(session, name);
    await mutex.lock();
    return () => mutex.unlock();
  }),

  campaign: queueing(async ({ name }, session) => {
    const election = new Election(session, name);
    await election.campaign("me");
    return () => election.resign();
  }),

  observe: observing(({ client, name }) => new Election({ client, leaseId: 0n }, name).observe()),

  async transaction(stage) {
    const [from, to] = [`${stage.name}/from`, `${stage.name}/to`];
    await stage.snapshotTaken();
    await write(stage, from, "1");
    const revisionOfFrom = async () => (await stage.other.get(from))?.modRevision;
    const first = await revisionOfFrom();
    const change = async () => {
      // A restore without a bump uses revisions again, and no comparison can tell two writes at the same one apart.
      do await write(stage, from, "2");
      while ((await until("the key is read", async () => [await revisionOfFrom()]))[0] === first);
    };
    let attempts = 0;
    const outcome = await outcomeOf(
      stage.client.transaction(async (txn) => {
        const value = await txn.get(from).string();
        if (attempts++ === 0) await stage.event().then(change);
        txn.put(to, `${await txn.get(to).string()} ${value}`);
      }),
    );
    expect(outcome === "ok" ? ["null 2"] : ["null 2", null]).toContain(await stage.other.get(to).string());
    return outcome;
  },

  Lock: queueing(async ({ client, other, name }, { leaseId }) => {
    const { key } = await client.call(LockService.methods.lock, { name: toBytes(name), lease: leaseId });
    return () => other.call(LockService.methods.unlock, { key });
  }),

  Campaign: queueing(async ({ client, other, name }, { leaseId }) => {
    const { leader } = await client.call(ElectionService.methods.campaign, { name: toBytes(name), lease: leaseId });
    return () => other.call(ElectionService.methods.resign, { leader });
  }),

  Observe: observing(({ client, name }) =>
    client.serverStream(ElectionService.methods.observe, { name: toBytes(name) }),
  ),
} satisfies Record<string, Recipe>;
