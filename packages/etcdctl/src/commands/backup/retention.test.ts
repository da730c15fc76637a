import { parseSpan } from "@etcd-ts/cli";
import { expect, test } from "vitest";
import { parseRetention } from "./retention.ts";

test.each([
  ["6m", "6mo"],
  ["90 M", "90mo"],
  ["1y5m7d2h", "1y5mo7d2h"],
  ["90min", "90min"],
  ["500ms", "0.5s"],
  ["1h30m", "90min"],
  ["168h0m0s", "7d"],
  ["5m30s", "330s"],
])("--keep-within %s keeps %s", (text, meaning) => {
  expect(parseRetention(text)).toBe(parseSpan(meaning) ?? Number.NaN);
});
