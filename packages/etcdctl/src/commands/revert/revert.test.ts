import { ExitError } from "@etcd-ts/cli";
import { expect, test } from "vitest";
import { type Answers, etcdctl } from "../../testing/harness.ts";
import { Kubernetes } from "../../testing/kubernetes.ts";
import { Store } from "../../testing/store.ts";

/** Revision 2 has the keys a, b and c. Revision 3 changes b, deletes c and creates d. */
function changedStore(): Store {
  const store = new Store();
  store.write({ a: "1", b: "1", c: "1" });
  store.write({ b: "2", c: undefined, d: "2" });
  return store;
}

const revert = (store: Store, ...flags: string[]) =>
  etcdctl(["revert", "--prefix", "", "--rev=2", ...flags], { answers: store.answers });

test("revert restores changed and deleted keys, and deletes those created since", async () => {
  const store = changedStore();
  const err =
    "To undo, go back to revision 3: etcdctl --endpoints=127.0.0.1:2379 revert --rev=3 --unchanged-since=4 --prefix ''\n";
  expect(await revert(store)).toMatchObject({ exit: 0, out: "2 keys put, 1 key deleted\n", err });
  expect(store.values).toEqual({ a: "1", b: "1", c: "1" });
});

test("revert --dry-run prints the changes without making them", async () => {
  const store = changedStore();
  const { out, err } = await revert(store, "--dry-run");
  expect(out).toBe("b: PUT 1 byte\n  - 2\n  + 1\nc: PUT 1 byte\nd: DELETE\n");
  expect(err).toBe("This would put 2 keys and delete 1 key.\n");
  expect(store.revision).toBe(3);
});

test("revert --keep-existing only brings back deleted keys", async () => {
  const store = changedStore();
  await revert(store, "--keep-existing");
  expect(store.values).toEqual({ a: "1", b: "2", c: "1", d: "2" });
});

test("revert of one key leaves others alone", async () => {
  const store = changedStore();
  await etcdctl(["revert", "c", "--rev=2"], { answers: store.answers });
  expect(store.values).toEqual({ a: "1", b: "2", c: "1", d: "2" });
});

test.each([false, true])(
  "revert names --prefix for a name that is only a prefix (terminal: %s)",
  async (isTerminal) => {
    const store = new Store();
    store.write({ "app/a": "1" });
    const { err } = await etcdctl(["revert", "app/", "--rev=2"], { answers: store.answers, isTerminal });
    expect(err).toContain("app/ is not a key, but the prefix of other keys");
  },
);

test("revert does not overwrite keys that other clients change meanwhile", async () => {
  const store = changedStore();
  store.beforeWrite = () => {
    store.beforeWrite = () => {};
    store.write({ c: "new" });
  };
  const { exit, out, err } = await revert(store);
  expect({ exit, out }).toEqual({ exit: 1, out: "1 key put, 1 key deleted\n" });
  expect(err).toContain("c: skipped, because another client has changed it\n");
  expect(err).toContain("Error: skipped 1 key that other clients have changed; to keep them, add --unchanged-since=3");
  expect(store.values).toEqual({ a: "1", b: "1", c: "new" });
});

test("revert keeps a key that is written during the confirmation prompt", async () => {
  const store = changedStore();
  let asked = 0;
  const answers = { ...store.answers };
  const { err } = await etcdctl(["revert", "--prefix", "", "--rev=2"], {
    isTerminal: true,
    env: { TERM: "dumb" },
    stdin: "y\n",
    answers: {
      ...answers,
      // Another client writes just before revert's first write, which follows the confirmation.
      Txn: (request) => {
        const { compare = [] } = request as { compare?: unknown[] };
        if (compare.length > 0 && asked++ === 0) store.write({ b: "3" });
        return answers["Txn"]?.(request, {});
      },
    },
  });
  expect(err).toContain("Do you want to put 2 keys and delete 1 key? [y/N] ");
  expect(store.values).toEqual({ a: "1", b: "3", c: "1" });
});

test("revert changes nothing without confirmation", async () => {
  const store = changedStore();
  const options = { isTerminal: true, env: { TERM: "dumb" }, stdin: "n\n", answers: store.answers };
  const { exit, err } = await etcdctl(["revert", "--prefix", "", "--rev=2"], options);
  expect(exit).toBe(1);
  expect(err).toContain("Nothing was changed.\n");
  expect(store.revision).toBe(3);
});

test("the preview before the question cuts a long line", async () => {
  const store = new Store();
  for (const letter of "ab") store.write({ large: letter.repeat(100_000) });
  const options = { isTerminal: true, env: { TERM: "dumb" }, stdin: "n\n", answers: store.answers };
  const { err } = await etcdctl(["revert", "--prefix", "", "--rev=2"], options);
  expect(err).toContain("aaa...");
  expect(err.length).toBeLessThan(2000);
});

test("the question follows the start of the preview, which shows overwritten values first", async () => {
  const store = new Store();
  const keys = [...Array.from({ length: 50 }, (_, i) => `/app/${i}`), "/app/policy"];
  for (const value of ["Delete", undefined]) store.write(Object.fromEntries(keys.map((key) => [key, value])));
  store.write({ "/app/policy": "Retain" });
  const options = { isTerminal: true, env: { TERM: "dumb" }, stdin: "n\n", answers: store.answers, watch: store.watch };
  const { out, err } = await etcdctl(["revert", "--deletion=3", "--replace=/app/policy", "-w", "json"], options);
  expect(err).toMatch(
    /policy: PUT.*Retain.*Delete.*app\/0: PUT.*and 3\d more changes.*--only or --exclude.*put 51 keys/s,
  );
  expect([out, store.values]).toEqual(["", { "/app/policy": "Retain" }]);
});

test("if revert fails at any write, running it again completes it", async () => {
  const keys = Array.from({ length: 300 }, (_, i) => [`k${i}`, `value ${i}`] as const);
  for (let cut = 0; cut < 3; cut++) {
    const store = new Store();
    store.write(Object.fromEntries(keys));
    store.write(Object.fromEntries(keys.map(([key]) => [key, undefined])));
    let writes = 0;
    store.beforeWrite = () => {
      if (writes++ === cut) throw new Error("the connection is lost");
    };
    expect((await revert(store)).exit).toBe(1);
    expect(Object.keys(store.values)).toHaveLength(cut * 128);
    expect((await revert(store)).out).toBe(`${300 - cut * 128} keys put, 0 keys deleted\n`);
    expect(store.values).toEqual(Object.fromEntries(keys));
  }
});

test("revert attaches keys to their lease, and names leases that have ended", async () => {
  const make = () => {
    const store = new Store();
    store.write({ live: "1" }, 7n);
    store.write({ gone: "1" }, 8n);
    store.write({ live: undefined, gone: undefined });
    store.leases.add(7n);
    return store;
  };
  const store = make();
  const words = ["revert", "--prefix", "", "--rev=3"];
  const { err } = await etcdctl(words, { answers: store.answers });
  expect(err).toContain(
    "Leases that this cluster does not have: 0000000000000008; 1 key skipped (see --ended-leases).\n",
  );
  expect([store.leaseOf("live"), store.leaseOf("gone")]).toEqual([7n, undefined]);
  await etcdctl([...words, "--ended-leases=detach"], { answers: store.answers });
  expect([store.leaseOf("live"), store.leaseOf("gone")]).toEqual([7n, 0n]);
  expect((await etcdctl([...words, "--ended-leases=x"], { answers: store.answers })).exit).toBe(128);
});

test("revert --from opens the source at --rev, for only its keys, and reports its error", async () => {
  const opened: unknown[] = [];
  const source = (...args: unknown[]) => {
    opened.push(...args);
    return Promise.reject(new ExitError(1, "revision 2 is not in backup.db"));
  };
  const { answers } = changedStore();
  const { exit, err } = await etcdctl(["revert", "--prefix", "a", "--from=backup.db", "--rev=2"], { answers, source });
  expect([exit, err]).toEqual([1, "Error: revision 2 is not in backup.db; nothing was changed\n"]);
  const scope = { key: Uint8Array.of(97), rangeEnd: Uint8Array.of(98) };
  expect(opened).toEqual([
    { location: "backup.db", revision: 2 },
    { scope, use: "state", writes: true },
  ]);
});

test.for([["revert", "a", "--rev=2"], ["export"], ["export", "--rev=2"], ["import", "-"]])(
  "%s %s waits as long as other commands for its first answer, and longer for later ones",
  async (words) => {
    const { answers } = changedStore();
    const timeouts: unknown[] = [];
    const Range: Answers[string] = (request, options) => {
      timeouts.push(options.timeoutMs);
      return answers["Range"]?.(request, options);
    };
    const { exit } = await etcdctl(words, { answers: { ...answers, Range }, stdin: '{"key":"a","value":"2"}\n' });
    expect([exit, timeouts[0]]).toEqual([0, 5000]);
    expect(timeouts.slice(1)).not.toContain(5000);
  },
);

test("revert --from deletes only with --delete or after a typed yes, and both printed commands work", async () => {
  const staged = (): Kubernetes => {
    const cluster = new Kubernetes();
    cluster.store.write({ "-/changed": "2", "-/new": "2" });
    cluster.other = new Store();
    cluster.other.write({ "-/changed": "1", "-/lost": "1" });
    return cluster;
  };
  const valuesIn = ({ store }: Kubernetes) => ["changed", "new", "lost"].map((name) => store.values[`-/${name}`]);
  const words = ["--from=other.db", "--prefix", "--", "-/"];
  const preview = await staged().revert("--dry-run", ...words);
  expect(preview).toMatchObject({ exit: 0, out: expect.stringContaining("-/new: DELETE") });
  expect(preview.err).toContain("--delete");

  const refusal = await staged().refusal("--yes", ...words);
  const results = [];
  for (const [printed] of refusal.matchAll(/(?<= revert ).*/g)) {
    const cluster = staged();
    expect((await cluster.revert(...printed.split(" "))).exit).toBe(0);
    results.push(valuesIn(cluster));
  }
  expect(results).toEqual([
    ["2", "2", "1"],
    ["1", undefined, "1"],
  ]);

  const asked = staged();
  asked.typed = "y\n";
  await asked.revert(...words);
  expect(valuesIn(asked)).toEqual(results[1]);
});
