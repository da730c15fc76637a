import { expect, it } from "vitest";
import { getOp, putOp, txnOp } from "./index.ts";
import { isRepeatable } from "./retry.ts";
import { KV } from "./wire/index.ts";

it("isRepeatable() accepts a nested transaction that omits a branch", () => {
  const { path } = KV.methods.txn;
  expect(isRepeatable(path, { success: [txnOp({ success: [getOp("a")] })] })).toBe(true);
  expect(isRepeatable(path, { success: [txnOp({ failure: [putOp("a", "1")] })] })).toBe(false);
});
