import { expect, test } from "vitest";
import { examined, type MemberChanges } from "../../../testing/examination.ts";
import { checkAlarms } from "./alarms.ts";
import { checkDamage, checkQuotas, checkSpace } from "./storage.ts";

const QUOTA = "etcd_server_quota_backend_bytes 1e9";
const ofOurs = (free: number) => [QUOTA, `etcd_ts_disk_free_bytes ${free}`, "etcd_ts_database_file_bytes 1e6"];

/** Returns the finding for the alarm of b. */
function alarm(page: readonly string[] | undefined, changes: MemberChanges = {}) {
  const status = { errors: ["memberID:2 alarm:NOSPACE "], ...changes.status };
  const other = { status, metrics: [[QUOTA], [QUOTA]] } as const;
  const found = examined({ a: other, b: { status, metrics: [page ?? [], page ?? []] }, c: other });
  const members = found.members.map((each) => (each.name === "b" && !page ? { ...each, metrics: undefined } : each));
  return checkAlarms({ ...found, members })[0];
}

test("checkAlarms() blames no disk for the alarm", () => {
  expect(alarm(ofOurs(9e6))?.text).toContain("is enough");
  for (const page of [ofOurs(9e6), [QUOTA], undefined]) expect(alarm(page)?.text).not.toContain("disk");
  expect(alarm(ofOurs(9e6), { status: { dbSize: 1e9 } })?.next).toBe("etcdctl space recover --dry-run");
});

test("checkSpace() sees from the voters that a learner can shrink, before it has counted its free pages", () => {
  const d = { isLearner: true, status: { dbSize: 99e7, dbSizeInUse: 98e7 }, metrics: [[QUOTA], [QUOTA]] } as const;
  expect(checkSpace(examined({ d }))).toMatchObject([{ next: "etcdutl defrag --data-dir DATA_DIR", nextOn: "d" }]);
});

test("checkSpace() compares the quota with the size that the member counts", () => {
  const page = [QUOTA, "etcd_ts_quota_used_bytes 85e7"];
  const b = { status: { dbSize: 148e7, dbSizeInUse: 8e8 }, metrics: [page, page] } as const;
  expect(checkSpace(examined({ b }))).toMatchObject([{ severity: "notice", text: expect.stringContaining("85% of") }]);
});

test("checkAlarms() does not advise alarm disarm for NOSPACE beside CORRUPT", () => {
  const finding = alarm([QUOTA], { status: { errors: ["memberID:2 alarm:NOSPACE ", "memberID:1 alarm:CORRUPT "] } });
  expect(finding?.text).toContain("CORRUPT first");
  expect(JSON.stringify(finding)).not.toContain("disarm");
});

test.each([
  ["needs_space", "df -h"],
  ["needs_rebuild", "mv member/snap/db.lmdb member/snap/db.lmdb.damaged"],
  ["needs_leader", "etcdctl member replace 2"],
  ["diverged", "etcdctl endpoint hashkv --cluster"],
])("checkDamage() takes the state %s from the metric, whatever the member's words", (state, next) => {
  const page = [`etcd_ts_database_state{state="${state}"} 1`];
  const b = { status: { errors: ["etcdserver: in other words"] }, metrics: [page, page] as const };
  expect(checkDamage(examined({ b }))).toMatchObject([{ next }]);
});

test.each([
  ["2e9", [{ severity: "notice", nextOn: "b", text: expect.stringContaining("a has 8.0 GB, b has 2.0 GB.") }]],
  ["-1", [{ nextOn: "a", text: expect.stringContaining("b has none") }]],
  ["8e9", []],
])("checkQuotas() compares a quota of %s with the others that are known", (quota, findings) => {
  const reporting = (bytes: string) => ({ metrics: [[], [`etcd_server_quota_backend_bytes ${bytes}`]] }) as const;
  expect(checkQuotas(examined({ a: reporting("8e9"), b: reporting(quota) }))).toMatchObject(findings);
});
