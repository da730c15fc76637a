import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { EtcdError } from "@etcd-ts/client/wire";
import { afterAll, expect, test, vi } from "vitest";
import { etcdctl, type FakeOptions } from "../testing/harness.ts";
import { Store } from "../testing/store.ts";

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "changes-"));
afterAll(() => fs.rmSync(folder, { recursive: true }));

const keysOf = (count: number, prefix = "/p/") =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`${prefix}${1000 + i}`, `value ${i}`]));

/** Revision 2 has the keys, revision 3 has none. */
function deleted(keys: Readonly<Record<string, string>>, lease = 0n): Store {
  const store = new Store();
  store.leases.add(lease);
  store.write(keys, lease);
  store.write(Object.fromEntries(Object.keys(keys).map((key) => [key, undefined])));
  return store;
}

/** Calls `action` before the write with this number. */
function atWrite(store: Store, number: number, action: () => void): void {
  let writes = 0;
  store.beforeWrite = () => {
    if (++writes === number) action();
  };
}

const revert = (store: Store, flags: readonly string[] = [], options: FakeOptions = {}) =>
  etcdctl(["revert", "--prefix", "/p/", "--rev=2", ...flags], { answers: store.answers, ...options });

const importKeys = (store: Store, keys: Readonly<Record<string, string>>, ...flags: string[]) => {
  const stdin = JSON.stringify(Object.entries(keys).map(([key, value]) => ({ key, value })));
  return etcdctl(["import", "-", ...flags], { answers: store.answers, stdin });
};

const newHome = () => ({ env: { HOME: fs.mkdtempSync(path.join(folder, "home-")) } });

test("a compaction after the first write does not stop a revert", async () => {
  const store = deleted(keysOf(300));
  atWrite(store, 2, () => {
    store.compactRevision = store.revision;
  });
  const { exit, err } = await revert(store);
  expect([exit, store.values]).toEqual([0, keysOf(300)]);
  expect(err).toBe("This cannot be undone with revert: revision 3 has been compacted.\n");
});

test("a compaction during the comparison does not stop an import", async () => {
  const store = new Store();
  const Txn: (typeof store.answers)[string] = (request, options) => {
    store.write({ other: "1" });
    store.compactRevision = store.revision;
    return store.answers["Txn"]?.(request, options);
  };
  const stdin = '{"key":"a","value":"1"}';
  expect((await etcdctl(["import", "-"], { answers: { ...store.answers, Txn }, stdin })).exit).toBe(0);
  expect(store.values["a"]).toBe("1");
});

test.each([
  ["--max-txn-ops", { operationsMax: 1 }],
  ["--max-request-bytes", { requestBytesMax: 1_000 }],
  ["permissions", { readable: ["/p/"], writable: ["/p/"] }],
])("revert, import and export work within low %s", async (_, limits) => {
  const store = Object.assign(deleted(keysOf(40)), limits);
  expect([(await revert(store)).exit, store.values]).toEqual([0, keysOf(40)]);
  const { out } = await etcdctl(["export", "--prefix", "/p/"], { answers: store.answers });
  const copy = Object.assign(new Store(), limits);
  const { exit } = await etcdctl(["import", "-"], { answers: copy.answers, stdin: out });
  expect([exit, copy.values]).toEqual([0, keysOf(40)]);
});

test("import writes to two prefixes with a gap between their permissions", async () => {
  const store = Object.assign(new Store(), { writable: ["a", "c"] });
  expect((await importKeys(store, { a: "1", c: "1" })).exit).toBe(0);
});

test.each([
  ["cannot write z: etcdserver: permission denied", { writable: ["/p/"] }],
  ["cannot read z: etcdserver: permission denied", { readable: ["/p/"] }],
  ["z with 20 kB exceeds --max-request-bytes", { requestBytesMax: 20_010 }],
])("import and its dry run stop before the first write: %s", async (message, limits) => {
  const store = Object.assign(new Store(), limits);
  for (const flags of [[], ["--dry-run"]]) {
    const { exit, err } = await importKeys(store, { ...keysOf(200), z: "x".repeat(20_000) }, ...flags);
    expect([exit, store.revision]).toEqual([1, 1]);
    expect(err).toContain(message);
    expect(err).toContain("; nothing was changed\n");
  }
});

test.each([
  ["skip", 0, "172 keys skipped"],
  ["detach", 172, "172 keys written without a lease"],
])("a lease that ends between two writes is treated as --ended-leases=%s says", async (choice, count, warning) => {
  const store = deleted(keysOf(300), 7n);
  atWrite(store, 2, () => store.revoke(7n));
  const { exit, err } = await revert(store, [`--ended-leases=${choice}`]);
  expect([exit, Object.keys(store.values).length]).toEqual([0, count]);
  expect(err).toContain(warning);
});

test("a key that expires before it is written does not count as changed by another client", async () => {
  const store = new Store();
  store.write({ "/p/a": "old" });
  store.leases.add(7n);
  store.write({ "/p/a": "new", "/p/b": "new" }, 7n);
  atWrite(store, 1, () => store.revoke(7n));
  expect([(await revert(store)).exit, store.values]).toEqual([0, { "/p/a": "old" }]);
});

test("a key that another client deletes stays deleted if its lease is still alive", async () => {
  const store = new Store();
  store.write({ "/p/a": "old" });
  store.leases.add(7n);
  store.write({ "/p/a": "new" }, 7n);
  atWrite(store, 1, () => store.write({ "/p/a": undefined }));
  expect([(await revert(store)).exit, store.values]).toEqual([1, {}]);
});

test("a key that another client restores meanwhile does not count as written", async () => {
  const store = deleted(keysOf(3));
  atWrite(store, 1, () => store.write(keysOf(1)));
  expect(await revert(store)).toMatchObject({ exit: 0, out: "2 keys put, 0 keys deleted\n" });
});

// etcd applies the write that exceeds its quota, and still answers with the error.
test.each([
  ["NoSpace", true],
  ["PermissionDenied", false],
] as const)("after the error %s, a run says that its keys may have been written: %s", async (kind, isInDoubt) => {
  const store = deleted(keysOf(3));
  atWrite(store, 1, () => {
    throw new EtcdError(kind);
  });
  const { exit, err } = await revert(store);
  expect([exit, err.includes("may have been written")]).toEqual([1, isInDoubt]);
});

test("a write whose response is lost is counted once", async () => {
  const store = deleted(keysOf(200));
  store.afterWrite = () => {
    store.afterWrite = () => {};
    throw new EtcdError("TimeoutDueToLeaderFail");
  };
  expect(await revert(store)).toMatchObject({ exit: 0, out: "200 keys put, 0 keys deleted\n" });
});

test("the printed command undoes a last write whose response was lost", async () => {
  const store = deleted(keysOf(129));
  atWrite(store, 2, () => {
    store.write({ "/p/1128": "value 128" });
    throw new EtcdError("Timeout");
  });
  const [, command = ""] = /: etcdctl (\S+ revert .*)/.exec((await revert(store)).err) ?? [];
  expect(command).toContain(`--unchanged-since=${store.revision}`);
  expect([(await etcdctl(command.split(" "), { answers: store.answers })).exit, store.values]).toEqual([0, {}]);
});

test("the printed command undoes the whole run, but not what another client has written since", async () => {
  const store = deleted(keysOf(129));
  const [, command = ""] = /: etcdctl (\S+ revert .*)/.exec((await revert(store)).err) ?? [];
  store.write({ "/p/1000": "theirs" });
  await etcdctl(command.split(" "), { answers: store.answers });
  expect(store.values).toEqual({ "/p/1000": "theirs" });
});

test("a run that fails says what is written, what is left, and how to undo it", async () => {
  const store = deleted(keysOf(300));
  atWrite(store, 2, () => {
    throw new Error("broken");
  });
  const { exit, out, err } = await revert(store, ["-w", "json"]);
  expect([exit, JSON.parse(out)]).toEqual([
    1,
    { put: 128, deleted: 0, conflicts: 0, undoRevision: 3, left: 172, unconfirmed: 128 },
  ]);
  expect(err).toContain(
    "To undo, go back to revision 3: etcdctl --endpoints=127.0.0.1:2379 revert --rev=3 --unchanged-since=4 --prefix /p/1\n" +
      "No undo covers the keys whose write was not confirmed.",
  );
  expect(err).toContain("Error: broken; stopped with 172 keys left, of which 128 may have been written");
});

test("a signal stops a run after the current write", async () => {
  const store = deleted(keysOf(300));
  const interrupt = new AbortController();
  atWrite(store, 1, () => interrupt.abort("SIGINT"));
  const { exit, out, err } = await revert(store, [], { signal: interrupt.signal });
  expect([exit, out]).toEqual([5, "128 keys put, 0 keys deleted\n"]);
  expect(err).toContain("Error: interrupted; stopped with 172 keys left; to finish");
});

test("a second run protects what the first has skipped, even after a compaction, until --overwrite", async () => {
  const store = new Store();
  store.write({ "/p/a": "1", "/p/b": "1", "/p/c": "1" });
  store.write({ "/p/a": "2", "/p/b": "2", "/p/c": "2" });
  atWrite(store, 1, () => store.write({ "/p/a": "theirs", "/p/b": undefined }));
  const stdin = (await etcdctl(["export", "--rev=2"], { answers: store.answers })).out;
  const options = { ...newHome(), answers: store.answers, stdin };
  for (let run = 0; run < 3; run++) {
    expect((await etcdctl(["import", "-"], options)).exit).toBe(1);
    expect(store.values).toEqual({ "/p/a": "theirs", "/p/c": "1" });
    if (run === 1) store.compactRevision = store.revision;
  }
  expect((await etcdctl(["import", "-", "--overwrite"], options)).exit).toBe(0);
  expect(store.values).toEqual({ "/p/a": "1", "/p/b": "1", "/p/c": "1" });
  expect(fs.readdirSync(path.join(options.env.HOME, ".local/state/etcdctl"))).toEqual([]);
});

test.each([
  ["its journal", [], newHome()],
  ["its journal on Windows", [], { env: { LOCALAPPDATA: newHome().env.HOME } }],
  ["--unchanged-since", ["--unchanged-since=3"], {}],
])("a continued run keeps what others wrote after the first began, through %s", async (_, flags, options) => {
  const store = deleted(keysOf(300));
  atWrite(store, 2, () => {
    throw new Error("broken");
  });
  await revert(store, [], options);
  const theirs = { "/p/1000": "theirs", "/p/1299": "theirs", "/p/new": "theirs" };
  store.write(theirs);
  expect((await revert(store, flags, options)).err).toContain("skipped 3 keys");
  expect(store.values).toEqual({ ...keysOf(300), ...theirs });
});

test("the printed command undoes a continued run as a whole", async () => {
  const store = deleted(keysOf(129));
  const options = newHome();
  atWrite(store, 2, () => {
    throw new Error("broken");
  });
  await revert(store, [], options);
  const [, command = ""] = /: etcdctl (\S+ revert .*)/.exec((await revert(store, [], options)).err) ?? [];
  expect((await etcdctl(command.split(" "), { answers: store.answers })).out).toBe("0 keys put, 129 keys deleted\n");
});

/** Runs the undo that a run has printed. */
function undo(store: Store, { err }: { readonly err: string }) {
  const [, command = ""] = /^To undo.*: etcdctl (\S+ revert .*)/m.exec(err) ?? [];
  return etcdctl(command.split(" "), { answers: store.answers, watch: store.watch });
}

test.each([1, 2, 3])("the printed undo keeps what another client wrote before write %i of the run", async (number) => {
  const store = new Store();
  store.write({ "/p/1000": "old", "/p/1changed": "old", "/p/1deleted": "old" });
  atWrite(store, number, () => store.write({ "/p/1new": "theirs", "/p/1changed": "theirs", "/p/1deleted": undefined }));
  const undone = await undo(store, await importKeys(store, keysOf(300)));
  expect([undone.exit, store.values]).toEqual([0, { "/p/1000": "old", "/p/1new": "theirs", "/p/1changed": "theirs" }]);
});

test("the printed undo skips and reports the run's keys that others have changed, during the run or since", async () => {
  const store = deleted(keysOf(300));
  atWrite(store, 2, () => store.write({ "/p/1000": "during", "/p/1299": "before its turn" }));
  const run = await revert(store);
  store.write({ "/p/1001": "since" });
  const { exit, err } = await undo(store, run);
  expect(store.values).toEqual({ "/p/1000": "during", "/p/1001": "since", "/p/1299": "before its turn" });
  expect([exit, err]).toEqual([1, expect.stringContaining("skipped 2 keys")]);
});

test("the printed undo brings back keys whose deletion got no answer, among the writes of others", async () => {
  const store = new Store();
  store.write({ other: "1" });
  store.write(keysOf(200));
  store.afterWrite = () => {
    store.afterWrite = () => {};
    for (const value of ["1", "2", "3"]) store.write({ "/p/1new": value });
    throw new EtcdError("Timeout");
  };
  const undone = await undo(store, await revert(store));
  expect([undone.exit, store.values]).toEqual([0, { other: "1", ...keysOf(200), "/p/1new": "3" }]);
});

test.each([
  ["was applied", "afterWrite", {}],
  ["was not applied", "beforeWrite", { "/p/1000": "theirs" }],
] as const)("the undo of a continued run is exact if the first run's last request %s", async (_, hook, theirs) => {
  const store = new Store();
  const stdin = JSON.stringify(Object.entries(keysOf(200)).map(([key, value]) => ({ key, value })));
  const options = { ...newHome(), answers: store.answers, stdin };
  store[hook] = () => {
    store[hook] = () => {};
    throw new Error("broken");
  };
  await etcdctl(["import", "-"], options);
  store.write({ ...theirs, "/p/1new": "theirs" });
  const undone = await undo(store, await etcdctl(["import", "-"], options));
  expect([undone.exit, store.values]).toEqual([0, { ...theirs, "/p/1new": "theirs" }]);
});

test("--undo returns a key to what another client wrote between two of the revisions", async () => {
  const store = new Store();
  for (const value of ["old", "ours", "theirs", "ours again"]) store.write({ a: value });
  await etcdctl(["revert", "--undo=3,5", "a"], { answers: store.answers, watch: store.watch });
  expect(store.values).toEqual({ a: "theirs" });
});

test.each([
  ["3,2", 128, "takes revisions"],
  ["2-3:6c1f0a9e", 128, "takes revisions"],
  ["2,9", 1, "the cluster is at 3"],
  ["3", 1, "changed none of these keys"],
])("revert --undo=%s with a key is refused", async (list, exit, text) => {
  const store = new Store();
  store.write({ a: "1" });
  store.write({ b: "1" });
  const result = await etcdctl(["revert", `--undo=${list}`, "a"], { answers: store.answers, watch: store.watch });
  expect([result.exit, result.err, store.revision]).toEqual([exit, expect.stringContaining(text), 3]);
});

test("each key below /registry/ gets its own revision, with a warning", async () => {
  const store = new Store();
  const { err } = await importKeys(store, { ...keysOf(5), ...keysOf(4, "/registry/"), ...keysOf(5, "/z/") });
  expect(store.revision).toBe(1 + 1 + 4 + 1);
  expect(err).toContain("Warning: this changes 4 keys directly, bypassing the Kubernetes API server");
});

test("--rate writes the keys of a tenth of a second at a time", async () => {
  const store = new Store();
  await importKeys(store, keysOf(30), "--rate=100");
  expect(store.revision).toBe(1 + 3);
});

test("--rate causes no warning of Node about listeners while many Kubernetes objects wait", async () => {
  using warn = vi.spyOn(process, "emitWarning");
  const { exit } = await importKeys(new Store(), keysOf(30, "/registry/"), "--rate=300");
  expect([exit, warn.mock.calls]).toEqual([0, []]);
});

test("a lease that has keys of other users stops a revert before its first write", async () => {
  const store = Object.assign(deleted(keysOf(3), 7n), { writable: ["/p/"] });
  store.write({ theirs: "1" }, 7n);
  const { err } = await revert(store);
  expect(err).toMatch(
    /^Error: cannot use the lease of \/p\/1000: .* denied; nothing was changed\n {2}try: another --user/,
  );
});
