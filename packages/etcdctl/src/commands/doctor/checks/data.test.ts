import { expect, test } from "vitest";
import { examined } from "../../../testing/examination.ts";
import type { Difference } from "../../../members/hashes.ts";
import { findingsOf } from "../advice.ts";
import { checkData } from "./data.ts";
import { checkDamage } from "./storage.ts";

const differ = (...ids: [bigint, bigint]): Difference => ({ ids, by: "hash", evidence: "the hashes differ" });
const againstB = [differ(1n, 2n), differ(2n, 3n)];
const repairs = ["etcd_ts_database_repairs_total 1"];

test("checkData() does not count a repaired member for a majority, but can name it", () => {
  expect(checkData(examined({}, { differences: againstB }))).toMatchObject([{ member: "b" }]);
  const [unknown] = checkData(examined({ c: { metrics: [repairs, repairs] } }, { differences: againstB }));
  expect(unknown?.member).toBeUndefined();
  expect(unknown?.text).toContain("It is unknown which member is wrong. The data of c does not count");
  const repaired = examined({ b: { metrics: [repairs, repairs] } }, { differences: againstB });
  expect(checkData(repaired)).toMatchObject([{ member: "b" }]);
});

test("checkData() does not take an undecided comparison for agreement", () => {
  const findings = checkData(examined({}, { differences: againstB, undecided: [[1n, 3n]] }));
  expect(findings.map(({ member }) => member)).toEqual([undefined]);
});

test("checkData() asks for a voter that is down", () => {
  const outage = { step: "tcp", problem: "", advice: "" } as const;
  const [finding] = checkData(examined({ c: { outage } }, { differences: [differ(1n, 2n)] }));
  expect(finding?.text).toContain("Start c if you can");
});

test("checkDamage() blames no member for a disagreement without a majority", () => {
  const errors = [
    "etcdserver: the data of this member may differ from that of the others: the members disagree, and no majority has the same keys",
  ];
  const [finding] = checkDamage(examined({ b: { status: { errors } } }));
  expect([finding?.member, finding?.text]).toEqual([
    undefined,
    expect.stringContaining("it is unknown which member is wrong"),
  ]);
});

test("doctor advises a join that replaces a serving member with other data, and none for a pod", () => {
  const flags = { changed: () => false, string: () => "", list: () => [], text: () => "", isTyped: () => false };
  const command = { name: () => "doctor", localFlags: [], findFlag: () => undefined };
  const context = { flags, command, io: { env: {} }, savedContext: () => undefined, endpointFor: () => "pod/etcd-1" };
  const adviceWith = (more: object) =>
    findingsOf(context as never, examined({}, { differences: againstB, ...more })).find(({ step }) => step === "data");

  expect(adviceWith({})?.text).toContain("Then run `etcdctl cluster join --replace HOST`, or without SSH replace it");
  expect(adviceWith({ kubectlWords: ["kubectl"] })?.text).toMatch(/others lack\. Then replace it$/);
});
