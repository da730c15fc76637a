import { expect, test } from "vitest";
import { DEADLINE_TEXT } from "../../errors.ts";
import { type Answers, etcdctl, etcdError, header, rpcError } from "../../testing/harness.ts";

const OTHERS = [
  { id: 1n, isLearner: false },
  { id: 2n, isLearner: true },
];
const listing = (isLearner: boolean) => () => ({ header: header(7), members: [...OTHERS, { id: 0x1fn, isLearner }] });
const update = (answers: Answers) => etcdctl(["member", "update", "1f", "--peer-urls=http://h:2380"], { answers });
const failing = (error: Error) => () => Promise.reject(error);

test("member update warns if etcd has turned a learner into a listed voter", async () => {
  const { exit, err } = await update({ MemberList: listing(true), MemberUpdate: listing(false) });
  expect([exit, err]).toEqual([0, expect.stringContaining("lists the learner 1f as a voter")]);
});

test.each([
  ["a learner stays one", listing(true), listing(true)],
  ["the member was a voter", listing(false), listing(false)],
  ["the list is refused", failing(etcdError("etcdserver: permission denied")), listing(false)],
])("member update does not warn if %s", async (_, MemberList, MemberUpdate) => {
  expect(await update({ MemberList, MemberUpdate })).toMatchObject({ exit: 0, err: "" });
});

test("member update waits only once for a cluster that does not answer", async () => {
  const { exit, calls } = await update({ MemberList: failing(rpcError(4, DEADLINE_TEXT)) });
  expect([exit, calls.map(({ method }) => method)]).toEqual([1, ["MemberList"]]);
});
