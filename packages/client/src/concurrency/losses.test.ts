// The ways to lose a lock or a leadership. An owner that misses one goes on working beside the next owner.
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { sleep } from "../retry.ts";
import { Model } from "../testing/lock-model.ts";
import { EtcdError, KV, Lease } from "../wire/index.ts";
import type { RecipeClient } from "./holder.ts";
import { Election, Mutex, Session } from "./index.ts";

const TTL_MS = 10_000;
let model: Model;
const sessions: Session[] = [];

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  model = new Model();
  // Without a turn of the event loop, each call has ended when the fake clock moves on.
  model.call = async ({ path }, request, options) => {
    options?.signal?.throwIfAborted();
    model.before(path);
    return model.answer(path, request) as never;
  };
});
afterEach(async () => {
  for (const session of sessions.splice(0)) await session.orphan();
  vi.useRealTimers();
});

const pass = (ms: number) => vi.advanceTimersByTimeAsync(ms);
const deleteKey = ({ key }: Mutex | Election) => model.answer(KV.methods.deleteRange.path, { key });
const failWith = (kind: EtcdError["kind"]) => (): never => {
  throw new EtcdError(kind);
};

async function open(): Promise<Session> {
  const session = await Session.open(model, { ttlSeconds: TTL_MS / 1000 });
  sessions.push(session);
  return session;
}

function lock(session: Session) {
  const owner = new Mutex(session, "name");
  return { session, owner, take: () => owner.lock(), release: () => owner.unlock() };
}

function election(session: Session) {
  const owner = new Election(session, "name");
  return { session, owner, take: () => owner.campaign("me"), release: () => owner.resign() };
}

describe.each(Object.entries({ lock, election }))("%s", (_name, contend) => {
  async function held() {
    const contender = contend(await open());
    await contender.take();
    return contender;
  }

  it("the signal is live only from the grant until just before the release is sent", async () => {
    const { owner, take, release } = contend(await open());
    for (let round = 0; round < 2; round++) {
      expect(owner.signal.aborted).toBe(true);
      await take();
      const { signal } = owner;
      await take();
      await pass(0);
      expect(signal.aborted).toBe(false);
      model.before = vi.fn().mockImplementationOnce(() => expect(signal.aborted).toBe(true));
      await release();
    }
  });

  it.each([undefined, "PermissionDenied"] as const)(
    "the owner notices that its key is deleted (error of the watch: %s)",
    async (kind) => {
      if (kind) model.kv.watch = failWith(kind);
      const { owner } = await held();
      const { signal } = owner;
      await pass(TTL_MS);
      expect(signal.aborted).toBe(false);
      deleteKey(owner);
      await pass(kind ? 1000 : 0);
      expect(signal.aborted).toBe(true);
    },
  );

  it.each(["is compacted", "reconnects"])("the owner reads its key again when its watch %s", async (event) => {
    const { kv }: RecipeClient = model;
    // This watch misses all events, as after a restore.
    kv.watch = async function* (request, options) {
      await sleep(100, options?.signal);
      if (event === "is compacted") throw new EtcdError("Compacted");
      options?.onReconnect?.();
      yield* new Model().kv.watch(request, options);
    };
    const { owner } = await held();
    const { signal } = owner;
    await pass(150);
    expect(signal.aborted).toBe(false);
    deleteKey(owner);
    await pass(100);
    expect(signal.aborted).toBe(true);
  });

  it("the owner notices a deletion between its read and its watch", async () => {
    const { owner } = await held();
    const { signal } = owner;
    deleteKey(owner);
    await pass(0);
    expect(signal.aborted).toBe(true);
  });

  it("a late first look at the signal shows that the key is gone", async () => {
    const { owner } = await held();
    await pass(10 * TTL_MS);
    deleteKey(owner);
    await pass(TTL_MS / 2);
    expect(owner.signal.aborted).toBe(true);
  });

  it("an owner neither keeps nor deletes a newer key of the same name", async () => {
    const { session, owner, release } = await held();
    deleteKey(owner);
    await Promise.all([contend(session).take(), pass(TTL_MS)]);
    expect(owner.signal.aborted).toBe(true);
    await release();
    expect(model.keys()).toHaveLength(1);
  });

  it("an owner that may no longer read its key gives up after one TTL", async () => {
    const { owner } = await held();
    model.before = failWith("PermissionDenied");
    const { signal } = owner;
    await pass(TTL_MS - 1);
    expect(signal.aborted).toBe(false);
    await pass(1);
    expect(signal.aborted).toBe(true);
  });

  it("no signal is live once the session has stopped renewing", async () => {
    const { session, owner, take } = await held();
    await session.orphan();
    expect(owner.signal.aborted).toBe(true);
    await take();
    expect(owner.signal.aborted).toBe(true);
  });

  it("a second request of the owner that times out does not delete its key", async () => {
    const { take } = await held();
    model.before = vi.fn().mockImplementationOnce(failWith("Timeout"));
    await expect(take()).rejects.toMatchObject({ kind: "Timeout" });
    await pass(TTL_MS);
    expect(model.keys()).toHaveLength(1);
  });

  it.each([
    ["is sent again if its key is still there", false, 2],
    ["is not sent again if it has taken effect", true, 1],
  ])("a release that times out %s", async (_, hasTakenEffect, expectedWrites) => {
    const { owner, release } = await held();
    let writes = 0;
    model.before = (path) => {
      if (path !== KV.methods.txn.path || ++writes > 1) return;
      if (hasTakenEffect) deleteKey(owner);
      throw new EtcdError("Timeout");
    };
    await Promise.all([release(), pass(TTL_MS / 2)]);
    expect([model.keys(), writes]).toEqual([[], expectedWrites]);
  });

  it("a waiter goes on waiting if the one before it leaves, and fails if its own key has been replaced", async () => {
    const first = await held();
    const second = contend(await open());
    const third = contend(await open());
    const onGrant = vi.fn();
    const waits = Promise.allSettled([second, third].map(({ take }) => take().then(onGrant)));
    await pass(0);
    deleteKey(second.owner);
    await pass(0);

    deleteKey(third.owner);
    const replaced = contend(third.session).take();
    await pass(0);
    await first.release();
    await Promise.all([waits, replaced]);
    expect(onGrant).not.toHaveBeenCalled();
  });

  it.each([
    ["ends if a restore has undone its newest key", "FutureRevision", true],
    ["lives on if a member merely lags", "Compacted", false],
  ] as const)("a session %s", async (_, kind, isLost) => {
    model.lease.keepAlive = async function* (_id, options) {
      for (;;) yield await sleep(1, options?.signal).then(() => ({ header: { revision: 2 } }) as never);
    };
    const { session, take } = contend(await open());
    const older = new Mutex(session, "older");
    await older.lock();
    await take();
    await older.lock();
    model.answer = (_path, request) => ((request as { revision: number }).revision > 2 ? failWith(kind)() : {});
    await pass(2);
    expect(session.isLost).toBe(isLost);
  });
});

it("confirm() asks the cluster, and so fails before any watch has told of the loss", async () => {
  const { owner, take } = lock(await open());
  await expect(owner.confirm()).rejects.toMatchObject({ kind: "SessionExpired" });
  await take();
  await owner.confirm();
  deleteKey(owner);
  await expect(owner.confirm()).rejects.toMatchObject({ kind: "SessionExpired" });
});

it("a leader keeps its signal when it proclaims a value", async () => {
  const { owner, take } = election(await open());
  await take();
  const { signal } = owner;
  await owner.proclaim("news");
  await pass(0);
  expect(signal.aborted).toBe(false);
});

it("a session counts its first TTL from the request for its lease", async () => {
  const keepAlive = vi.spyOn(model.lease, "keepAlive");
  await pass(1000);
  model.before = (path) => path === Lease.methods.leaseGrant.path && vi.advanceTimersByTime(2000);
  await open();
  expect(keepAlive.mock.lastCall?.[1]).toMatchObject({ aliveMs: TTL_MS - 2000 });
});
