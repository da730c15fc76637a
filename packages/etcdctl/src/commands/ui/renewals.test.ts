import { expect, test } from "vitest";
import { isWorthNoting } from "./renewals.ts";

const LEASE = "/registry/leases/kube-system/scheduler";

test.each([
  [[LEASE], "", false],
  [[LEASE, "/config/a"], "/registry/", false],
  [[LEASE, "/config/a"], "", true],
  [[LEASE], "/registry/leases/", true],
])("changes of %j outdate an answer about '%s': %s", (keys, prefix, expected) => {
  expect(isWorthNoting(keys, prefix)).toBe(expected);
});
