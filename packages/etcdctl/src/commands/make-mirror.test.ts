import { type Event, KV, type WatchResponse } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import type { CtlClient } from "../context.ts";
import { bytes, etcdctl, header, kv, watchResponse } from "../testing/harness.ts";
import { Mirror, type MirrorOptions } from "./make-mirror.ts";

const text = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString();

/** An in-memory store with the client methods that the mirror uses. */
class Store {
  readonly keys = new Map<string, { value: string; modRevision: number }>();
  readonly transactions: string[][] = [];
  revision = 1;

  put(key: string, value: string): void {
    this.keys.set(key, { value, modRevision: ++this.revision });
  }

  readonly call = (method: { path: string }, request: Record<string, unknown>): Promise<unknown> => {
    const key = text(request.key as Uint8Array);
    switch (method.path) {
      case KV.methods.put.path:
        this.put(key, text(request.value as Uint8Array));
        break;
      case KV.methods.txn.path: {
        const names: string[] = [];
        const revision = this.revision + 1;
        for (const { request: op } of request.success as {
          request: { kind: string; value: { key: Uint8Array; value: Uint8Array } };
        }[]) {
          names.push(`${op.kind} ${text(op.value.key)}`);
          if (op.kind === "requestPut" || this.keys.has(text(op.value.key))) this.revision = revision;
          if (op.kind === "requestPut")
            this.keys.set(text(op.value.key), { value: text(op.value.value), modRevision: revision });
          else this.keys.delete(text(op.value.key));
        }
        this.transactions.push(names);
        break;
      }
      case KV.methods.range.path: {
        const end = text(request.rangeEnd as Uint8Array | undefined);
        const found = [...this.keys.entries()]
          .filter(([name]) => (end === "" ? name === key : name >= key && (end === "\0" || name < end)))
          .toSorted(([a], [b]) => (a < b ? -1 : 1))
          .map(([name, { value, modRevision }]) => ({ ...kv(name, value), modRevision }));
        const limit = (request.limit as number | undefined) || found.length;
        const kvs = request.countOnly ? [] : found.slice(0, limit);
        return Promise.resolve({ header: header(this.revision), kvs, more: found.length > limit, count: found.length });
      }
    }
    return Promise.resolve({ header: header(this.revision) });
  };
}

const event = (type: number, key: string, value: string, revision: number): Event => ({
  type,
  kv: kv(key, value, revision),
  prevKv: undefined,
});

async function mirror(
  source: Store,
  destination: Store,
  prefixes: readonly [string, string],
  watches: readonly Iterable<WatchResponse>[],
  options: Partial<MirrorOptions> = {},
): Promise<readonly number[]> {
  const starts: number[] = [];
  const client = {
    call: source.call,
    kv: {
      watch(request: { startRevision: number }) {
        starts.push(request.startRevision);
        return (async function* () {
          yield* watches[starts.length - 1] ?? [];
        })();
      },
    },
  };
  await new Mirror({
    source: client as unknown as CtlClient,
    destination: destination as unknown as CtlClient,
    prefix: bytes(prefixes[0]),
    destPrefix: bytes(prefixes[1]),
    startRevision: 0,
    txnOperationsMax: 128,
    ...options,
  }).run();
  return starts;
}

const contents = (store: Store) => Object.fromEntries([...store.keys].map(([key, { value }]) => [key, value]));

test("make-mirror copies the existing keys, then watches from the next revision", async () => {
  const source = new Store();
  const destination = new Store();
  for (let i = 0; i < 2500; i++) source.put(`p/${i}`, String(i));
  source.put("q", "not ours");
  const starts = await mirror(
    source,
    destination,
    ["p/", "copy/"],
    [[watchResponse({ events: [event(0, "p/x", "1", 3000), event(1, "p/0", "", 3000), event(0, "p/y", "2", 3001)] })]],
  );
  expect(starts).toEqual([source.revision + 1]);
  expect(destination.transactions).toEqual([["requestPut copy/x", "requestDeleteRange copy/0"], ["requestPut copy/y"]]);
  expect(destination.keys.size).toBe(2501);
  expect(contents(destination)).toMatchObject({ "copy/1": "1", "copy/2499": "2499", "copy/x": "1", "copy/y": "2" });
});

test("make-mirror splits a large source revision into several transactions", async () => {
  const source = new Store();
  const destination = new Store();
  const events = Array.from({ length: 300 }, (_, i) => event(0, `k${i}`, "v", 5));
  await mirror(source, destination, ["", ""], [[watchResponse({ events })]]);
  expect(destination.transactions.map(({ length }) => length)).toEqual([128, 128, 44]);
});

test("make-mirror repairs its copy after the source compacted revisions that it had not read", async () => {
  const source = new Store();
  const destination = new Store();
  destination.put("mine", "stood here before");
  source.put("a", "1");
  source.put("b", "2");
  const compacted = watchResponse({ canceled: true, compactRevision: 9 });
  const watches = [[compacted], [] as WatchResponse[]];
  const original = source.call;
  let copies = 0;
  Object.assign(source, {
    call: (method: { path: string }, request: Record<string, unknown>) => {
      // Between the watches, b is deleted and c created.
      if (method.path === KV.methods.range.path && request.limit && ++copies === 2) {
        source.keys.delete("b");
        source.put("c", "3");
      }
      return original(method, request);
    },
  });
  await mirror(source, destination, ["", ""], watches);
  expect(contents(destination)).toEqual({ mine: "stood here before", a: "1", c: "3" });
});

test("after a compaction, make-mirror deletes its own copies, and no key that others have written", async () => {
  const source = new Store();
  const destination = new Store();
  for (const key of ["kept", "gone", "taken"]) source.put(key, "1");
  function* watch() {
    destination.put("theirs", "2");
    yield watchResponse({ events: [event(1, "absent", "", 5), event(0, "followed", "1", 6)] });
    destination.put("taken", "2");
    for (const key of ["gone", "taken"]) source.keys.delete(key);
    yield watchResponse({ canceled: true, compactRevision: 9 });
  }
  await mirror(source, destination, ["", ""], [watch()]);
  expect(contents(destination)).toEqual({ kept: "1", theirs: "2", taken: "2" });
});

test("after a compaction, make-mirror fails if the destination's revision has gone back", async () => {
  const source = new Store();
  const destination = new Store();
  for (const key of ["a", "b", "c"]) source.put(key, "1");
  function* watch() {
    destination.keys.clear();
    destination.revision = 1;
    destination.put("theirs", "2");
    yield watchResponse({ canceled: true, compactRevision: 9 });
  }
  await expect(mirror(source, destination, ["", ""], [watch()])).rejects.toThrow("has been compacted");
  expect(contents(destination)).toMatchObject({ theirs: "2" });
});

test("make-mirror keeps the destination's own keys if the source is still empty after a compaction", async () => {
  const destination = new Store();
  destination.put("mine", "stood here before");
  await mirror(new Store(), destination, ["", ""], [[watchResponse({ canceled: true, compactRevision: 9 })]]);
  expect(contents(destination)).toEqual({ mine: "stood here before" });
});

test("make-mirror --rev copies only later changes, and fails if they are compacted", async () => {
  const source = new Store();
  const destination = new Store();
  source.put("old", "1");
  const start = { startRevision: 5 };
  const followed = [[watchResponse({ events: [event(0, "k", "v", 5)] })]];
  expect(await mirror(source, destination, ["", ""], followed, start)).toEqual([5]);
  expect(contents(destination)).toEqual({ k: "v" });
  const compacted = [[watchResponse({ canceled: true, compactRevision: 9 })]];
  await expect(mirror(source, destination, ["", ""], compacted, start)).rejects.toThrow("has been compacted");
});

test.each([
  [["make-mirror"], "make-mirror takes one destination argument"],
  [
    ["make-mirror", "d", "--prefix=a", "--dest-prefix=b", "--no-dest-prefix"],
    "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
  ],
])("%j is rejected", async (words, message) => {
  expect(await etcdctl(words)).toMatchObject({ exit: 128, err: `Error: ${message}\n` });
});

test("make-mirror writes its first keys before it has read the last", async () => {
  const [source, destination] = [new Store(), new Store()];
  for (let i = 0; i < 100; i++) source.put(`p/${i}`, "v");
  const call = async (method: { path: string }, request: Record<string, unknown>) => {
    if (request.revision) await expect.poll(() => destination.keys.size, { timeout: 60_000 }).toBeGreaterThan(0);
    return source.call(method, request);
  };
  await mirror({ call } as Store, destination, ["p/", "p/"], []);
  expect(contents(destination)).toEqual(contents(source));
});

test.each([
  ["small", "", 32],
  ["large", "x".repeat(600_000), 2],
])("make-mirror puts %s values at once, and knows its copies in any order of revisions", async (_, value, atOnce) => {
  const source = new Store();
  const destination = new Store();
  for (let i = 0; i < 40; i++) source.put(`p/${i}`, value);
  const waiting: (() => void)[] = [];
  let most = 0;
  const call: Store["call"] = (method, request) =>
    new Promise((resolve) => {
      const count = waiting.push(() => resolve(destination.call(method, request)));
      most = Math.max(most, count);
      setImmediate(() => waiting.pop()?.());
    });
  function* compaction() {
    source.keys.delete("p/7");
    yield watchResponse({ compactRevision: 100 });
  }
  await mirror(source, { call } as Store, ["p/", "p/"], [compaction()]);
  expect([most, [...destination.keys.keys()].sort()]).toEqual([atOnce, [...source.keys.keys()].sort()]);
});
