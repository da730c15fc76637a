import { expect, test } from "vitest";
import { quotaOf } from "./quota.ts";

test("quotaOf() tells a disabled quota from an unknown one", () => {
  const quotas = [100, -1, 0, undefined].map((measured) => quotaOf(undefined, measured));
  expect(quotas).toEqual([100, Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY, undefined]);
});
