import { toBytes } from "@etcd-ts/cli";
import { EtcdError } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { etcdctl, header } from "../testing/harness.ts";

const kvs = (value: string, ...keys: string[]) => keys.map((key) => ({ key: toBytes(key), value: toBytes(value) }));

test("get reads a range at once if its first page's revision is compacted, and prints only that result", async () => {
  const Range = ({ limit = 0, revision = 0 }) => {
    if (revision > 0) throw new EtcdError("Compacted");
    if (limit > 0) return { header: header(2), kvs: kvs("old", "a"), more: true, count: 2 };
    return { header: header(3), kvs: kvs("new", "a", "b"), count: 2 };
  };
  expect(await etcdctl(["get", "--from-key", "a"], { answers: { Range } })).toMatchObject({
    exit: 0,
    out: "a\nnew\nb\nnew\n",
  });
});

test.each([
  ["get --from-key a --grep . --keys-only", "a\n\nb\n\n"],
  ["del --from-key a --dry-run", "a: DELETE\nb: DELETE\n"],
  ["ls", "a\nb\n"],
])("%s starts again if its revision is compacted, but not for ever", async (line, out) => {
  const compacting = (times: number) => {
    let current = 2;
    const Range = ({ revision = 0 }) => {
      if (current === 2 + times) return { header: header(current), kvs: kvs("new", "a", "b"), count: 2 };
      if (revision === 0) return { header: header(current), kvs: kvs("old", "a"), more: true, count: 2 };
      current++;
      throw new EtcdError("Compacted");
    };
    return etcdctl(line.split(" "), { answers: { Range } });
  };
  expect(await compacting(2)).toMatchObject({ exit: 0, out });
  expect(await compacting(3)).toMatchObject({ exit: 1, out: "", err: expect.stringContaining("the read 3 times") });
});

test("get prints nothing if a later page fails", async () => {
  const Range = ({ revision = 0 }) => {
    if (revision > 0) throw new Error("the member is lost");
    return { header: header(2), kvs: kvs("v", "a"), more: true, count: 2 };
  };
  expect(await etcdctl(["get", "--from-key", "a"], { answers: { Range } })).toMatchObject({ exit: 1, out: "" });
});

test("export starts again at a new revision if a compaction overtakes it, unless --rev chooses one", async () => {
  const answers = () => {
    let current = 2;
    const Range = ({ revision = 0, keysOnly = false, key = toBytes("") }) => {
      if (keysOnly) return { header: header(current), kvs: kvs("", "a", "b") };
      if (revision === 3) return { header: header(3), kvs: kvs("new", "a", "b") };
      if (key.length === 1) return { header: header(2), kvs: kvs("old", "a"), more: true };
      current = 3;
      throw new EtcdError("Compacted");
    };
    return { Range };
  };
  expect(await etcdctl(["export", "--rate=0"], { answers: answers() })).toMatchObject({
    exit: 0,
    out: '{"key":"a","value":"new"}\n{"key":"b","value":"new"}\n',
    err: "Exported 2 keys of revision 3.\n",
  });
  expect(await etcdctl(["export", "--rate=0", "--rev=2"], { answers: answers() })).toMatchObject({
    exit: 1,
    out: "",
    err: expect.stringContaining("nothing was exported"),
  });
});

test("space continues with another member if the first is lost", async () => {
  let reads = 0;
  const Range = () => {
    if (++reads === 1) throw new EtcdError("Stopped");
    return { header: header(2), kvs: kvs("v", "a"), count: 1 };
  };
  const answers = { Range, Status: () => ({ header: header(2) }) };
  const { exit, out } = await etcdctl(["space", "--endpoints=a:1,b:1", "-w", "json"], { answers });
  expect([exit, JSON.parse(out)]).toMatchObject([0, { endpoint: "b:1", prefixes: [{ keys: 1 }] }]);
  const none = { ...answers, Range: () => ({ header: header(2) }) };
  expect(await etcdctl(["space", "recovr"], { answers: none })).toMatchObject({ exit: 128, out: "" });
});

test("space works for a user who may not ask for the status, although one member is silent", async () => {
  const Status = (_: unknown, { endpoint = "" }) => {
    throw new EtcdError(endpoint === "a:1" ? "PermissionDenied" : "Timeout");
  };
  const Range = () => ({ header: header(2), kvs: kvs("v", "a"), count: 1 });
  expect((await etcdctl(["space", "--endpoints=a:1,b:1"], { answers: { Range, Status } })).exit).toBe(0);
});
