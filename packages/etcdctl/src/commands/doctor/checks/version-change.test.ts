import { expect, test } from "vitest";
import { examined, type MemberChanges } from "../../../testing/examination.ts";
import { flagChanges } from "../target-version/flags.ts";
import { checkDowngrade, checkStorageVersions, checkTargetVersion } from "./version-change.ts";

function found(member: MemberChanges, targetVersion?: string) {
  const examination = examined({ a: member, b: member, c: member }, targetVersion ? { targetVersion } : {});
  return [...checkDowngrade(examination), ...checkTargetVersion(examination)].filter(
    ({ member = "a" }) => member === "a",
  );
}

test.each([
  ["3.6", "--experimental-initial-corrupt-check=true --name proxy --v2-deprecation=write-only", []],
  ["3.6", "-enable-v2=false --v2-deprecation not-yet", ["remove --enable-v2", "remove --v2-deprecation=not-yet"]],
  [
    "3.7",
    "--experimental-initial-corrupt-check --name a",
    ["replace --experimental-initial-corrupt-check with --feature-gates=InitialCorruptCheck=true"],
  ],
  [
    "3.5",
    "--feature-gates=LeaseCheckpoint=false --discovery-password=secret",
    [
      "replace --feature-gates=LeaseCheckpoint with --experimental-enable-lease-checkpoint=false",
      "remove --feature-gates",
      "remove --discovery-password",
    ],
  ],
])("flagChanges() for %s of %s", (target, line, changes) => {
  expect(flagChanges(["etcd", ...line.split(" ")], target)).toEqual(changes);
});

test("a skipped minor version is a problem", () => {
  expect(found({}, "3.7")).toMatchObject([{ severity: "problem", next: "etcdctl doctor --target-version 3.6" }]);
});

test("an unfinished downgrade is a notice, and a problem for any other target", () => {
  const status = { version: "3.6.14", downgradeInfo: { enabled: true, targetVersion: "3.5.0" } };
  expect(found({ status })).toMatchObject([{ step: "version", severity: "notice" }]);
  expect(found({ status }, "3.7")[0]).toMatchObject({ step: "version", severity: "problem" });
  expect(found({ status }, "3.5")).toMatchObject([{ next: expect.not.stringContaining("--cluster-stopped") }]);
});

test("the dry run of a rollback has the member's directories", () => {
  const commandLine = ["etcd", "--data-dir", "/my data", "--wal-dir=/wal"];
  expect(found({ status: { version: "3.6.14" }, commandLine }, "3.5")).toMatchObject([
    { next: "etcdutl migrate --data-dir '/my data' --wal-dir /wal --target-version 3.5 --cluster-stopped --dry-run" },
  ]);
});

test("the v2 API is one problem, wherever it was turned on", () => {
  for (const commandLine of [["etcd"], ["etcd", "--enable-v2"]]) {
    const problems = found({ servesV2: true, commandLine }, "3.6").filter(({ severity }) => severity === "problem");
    expect(problems).toMatchObject([{ text: expect.stringContaining("one health probe") }]);
  }
});

test.each([
  ["3.6.0", "3.6", ["etcdutl migrate --data-dir /data --target-version 3.5 --cluster-stopped"]],
  ["3.6.0", "3.5", []],
  ["3.5.0", "3.5", []],
])("beside 3.5, storage version %s at cluster version %s needs the cures %j", (storageVersion, version, cures) => {
  const page = [`etcd_cluster_version{cluster_version="${version}"} 1`];
  const status = { version: "3.6.14", storageVersion };
  const examination = examined({ c: { status, metrics: [page, page], commandLine: ["etcd", "--data-dir=/data"] } });
  expect(checkStorageVersions(examination).map(({ next }) => next)).toEqual(cures);
});

test("the advice for a rollback keeps the quorum", () => {
  const downgradeInfo = { enabled: true, targetVersion: "3.5.0" };
  expect(found({ status: { version: "3.6.14", downgradeInfo } })[0]?.text).toContain("one member at a time");
  expect(found({ status: { version: "3.6.14" } }, "3.5")[0]?.text).toContain("unless you first enable a downgrade");
});
