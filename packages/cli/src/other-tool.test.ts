import { expect, test } from "vitest";
import { otherToolAdvice } from "./other-tool.ts";

test.each([
  ["ctl", "diff a.db b.db --keys", "etcdutl diff a.db b.db --keys"],
  ["ctl", "verify s3://b/e", "etcdutl verify s3://b/e"],
  ["ctl", "restore a.db --data-dir=d", "etcdutl snapshot restore a.db --data-dir=d"],
  ["ctl", "restore s3://b/e --data-dir=d", "etcdctl backup restore s3://b/e --data-dir=d"],
  ["utl", "ui s3://b/e --port=1", "etcdctl ui --from=s3://b/e --port=1"],
  ["utl", "revert /no/such/key --rev=3", "etcdctl revert /no/such/key --rev=3"],
  ["utl", "backup list s3://b/e", "etcdctl backup list s3://b/e"],
  ["utl", "get k --from=a.db", "etcdctl get k --from=a.db"],
  ["utl", "put k v --user=a:secret --password secret", "etcdctl put k v --user=a"],
  ["utl", "get a.db k --prefx", undefined],
  ["ctl", "gte k", undefined],
] as const)("etcd%s %s is corrected to %s", (tool, line, expected) => {
  const argv = line.split(" ");
  expect(otherToolAdvice(tool, argv, argv[0]).split("\n")[0]).toBe(expected ? `Run this instead: ${expected}` : "");
});

test("etcdctl restore FILE also names the restore of all members", () => {
  expect(otherToolAdvice("ctl", ["restore", "a.db"], "restore")).toContain("etcdctl cluster restore");
  expect(otherToolAdvice("utl", ["restore", "a.db"], "restore")).not.toContain("cluster");
});

test("bbolt, which later releases of etcdutl have, leads to the commands for the same jobs", () => {
  expect(otherToolAdvice("utl", ["bbolt", "check", "db"], "bbolt")).toContain("verify, inspect or salvage");
});
