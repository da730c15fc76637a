import { expect, it } from "vitest";
import { Code, type ErrorKind, errorTable, KV, Maintenance, retryPolicy } from "./index.ts";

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
