import { expect, test } from "vitest";
import { snapshotAdvice } from "./keys.ts";

test("the advice to save the history keeps all endpoints, because the first may be down", () => {
  const advice = snapshotAdvice(["etcdctl", "--endpoints=a:1,b:1"]);
  expect(advice).toContain("run: etcdctl --endpoints=a:1,b:1 snapshot save ");
});
