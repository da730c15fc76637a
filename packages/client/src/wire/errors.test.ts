import { describe, expect, it } from "vitest";
import { Code, EtcdError } from "./index.ts";
import { codeName, errorTable, etcdErrorFromStatus } from "./internal.ts";
import rows from "./testdata/etcd-errors.json" with { type: "json" };

describe("EtcdError", () => {
  it("has the code and the exact text of its kind", () => {
    const error = new EtcdError("Compacted");
    expect([error.kind, error.code, error.message, error.name]).toEqual([
      "Compacted",
      Code.OutOfRange,
      "etcdserver: mvcc: required revision has been compacted",
      "EtcdError",
    ]);
  });

  it("is recovered from a status by its text, with the received code", () => {
    expect(etcdErrorFromStatus(5, "etcdserver: requested lease not found")).toMatchObject({
      kind: "LeaseNotFound",
      code: 5,
    });
    expect(etcdErrorFromStatus(2, "etcdserver: requested lease not found")?.code).toBe(Code.Unknown);
    expect(etcdErrorFromStatus(2, "something else")).toBeUndefined();
  });

  it("keeps its cause", () => {
    const cause = new Error("inner");
    expect(new EtcdError("NoLeader", { cause }).cause).toBe(cause);
  });

  it("the table's texts are unique, so that each identifies one kind", () => {
    const texts = Object.values(errorTable).map(([, text]) => text);
    expect(new Set(texts).size).toBe(texts.length);
  });

  it("codeName() returns Go's names", () => {
    expect([0, 7, 16, 42].map(codeName)).toEqual(["OK", "PermissionDenied", "Unauthenticated", "Code(42)"]);
  });

  it("the table matches etcd's documented errors", () => {
    expect(rows.length).toBeGreaterThan(60);
    const ours = new Map<string, number>(Object.values(errorTable).map(([code, text]) => [text, code]));
    for (const { text, code } of rows) expect(ours.get(text), text).toBe(code);
  });
});
