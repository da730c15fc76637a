import { expect, it } from "vitest";
import { Auth, Cluster, Code, Election, type ErrorKind, KV, Lock, Maintenance } from "./index.ts";
import { errorTable, retryPolicy } from "./internal.ts";

const status = (kind: ErrorKind, code: number = errorTable[kind][0]) => ({ code, details: errorTable[kind][1] });
const write = { path: KV.methods.put.path, isRepeatable: false, hasChoice: true };
const read = { path: KV.methods.range.path, isRepeatable: true, hasChoice: true };

it("isRepeatable() accepts a nested transaction that omits a branch", () => {
  const { path } = KV.methods.txn;
  const nested = (value: object) => ({ success: [{ request: { kind: "requestTxn", value } }] });
  const only = (kind: string) => [{ request: { kind, value: {} } }];
  expect(retryPolicy.isRepeatable(path, nested({ success: only("requestRange") }))).toBe(true);
  expect(retryPolicy.isRepeatable(path, nested({ failure: only("requestPut") }))).toBe(false);
});

it.each(["requestPut", "requestDeleteRange"])("isRepeatable() finds a %s among the reads of either branch", (kind) => {
  const get = { request: { kind: "requestRange", value: {} } };
  const mixed = [get, { request: { kind, value: {} } }, get];
  for (const value of [
    { success: [get], failure: mixed },
    { success: mixed, failure: [get] },
  ]) {
    const nested = { success: [get, { request: { kind: "requestTxn", value } }] };
    expect([value, nested].map((txn) => retryPolicy.isRepeatable(KV.methods.txn.path, txn))).toEqual([false, false]);
  }
});

it("isRepeatable() accepts no call that changes keys, users, members or locks", () => {
  const paths = [KV, Auth, Cluster, Lock, Election].flatMap(({ methods }) =>
    Object.values(methods).map(({ path }) => path),
  );
  const changes = paths.filter((path) => !/(?:\/Range|Txn|Get|List|Status|Authenticate)$/.test(path));
  expect(changes).toContain(KV.methods.deleteRange.path);
  expect(changes.filter((path) => retryPolicy.isRepeatable(path, {}))).toEqual([]);
});

it.each([
  [Code.Unavailable, "etcdserver: the database of this member is damaged", "elsewhere"],
  [Code.DataLoss, "etcdserver: the data of this member may differ from the cluster's", "elsewhere"],
  [Code.Unavailable, "upstream failed: No connection established", "again"],
  [Code.Internal, "Received RST_STREAM with code 2", "again"],
  [Code.Internal, "Response message parsing error", "fail"],
  [Code.Unknown, errorTable.NoLeader[1], "fail"],
  [Code.DeadlineExceeded, "No connection established", "fail"],
])("after() repeats no write that may have run before the status %i, %s", (code, details, ofRead) => {
  expect([write, read].map((call) => retryPolicy.after({ code, details }, call, true))).toEqual(["fail", ofRead]);
});

it.each([true, false])("isStaleLogin() repeats no call whose outcome is unknown (with a login: %s)", (hasLogin) => {
  const kinds = (Object.keys(errorTable) as ErrorKind[]).filter((kind) => !/Auth|UserEmpty/.test(kind));
  const others = [...kinds.map((kind) => status(kind)), { code: Code.Unavailable, details: "Connection dropped" }];
  expect(others.filter((each) => retryPolicy.isStaleLogin(each, hasLogin))).toEqual([]);
});

it("after() sends a write again for no error but a refusal", () => {
  const kinds = Object.keys(errorTable) as ErrorKind[];
  const retried = kinds.filter((kind) => retryPolicy.after(status(kind), write, true) !== "fail");
  expect(retried).toEqual(["NoLeader", "NotSupportedForLearner"]);
  expect(retryPolicy.after(status("NoLeader"), write, false)).toBe("fail");
  expect(retryPolicy.after({ code: Code.Unavailable, details: "Connection dropped" }, write, true)).toBe("fail");
  expect(retryPolicy.after({ code: Code.Unavailable, details: "Connection dropped" }, read, true)).toBe("again");
});

it.each([Code.Unavailable, Code.FailedPrecondition])("after() leaves a learner that refuses with code %i", (code) => {
  const refusal = status("NotSupportedForLearner", code);
  expect(retryPolicy.after(refusal, write, false)).toBe("elsewhere");
  expect(retryPolicy.after(refusal, { ...write, hasChoice: false }, false)).toBe("fail");
  expect(retryPolicy.passesProbe(refusal)).toBe(false);
});

it("passesProbe() accepts a member that asks for a login", () => {
  expect(retryPolicy.passesProbe(status("UserEmpty"))).toBe(true);
});

it("asksForLeader() lets reads and defragmentations work in a cluster without a leader", () => {
  const defragment = { ...write, path: Maintenance.methods.defragment.path };
  const asks = (isLastResort: boolean) =>
    [write, read, defragment].map((call) => retryPolicy.asksForLeader(call, isLastResort));
  expect([asks(false), asks(true)]).toEqual([
    [true, true, false],
    [true, false, false],
  ]);
});
