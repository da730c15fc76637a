import { expect, test } from "vitest";
import { DEADLINE_TEXT } from "../../errors.ts";
import { type Answers, etcdctl, etcdError, header, rpcError } from "../../testing/harness.ts";

const OTHERS = [
  { id: 1n, isLearner: false, clientUrls: ["http://a:2379"] },
  { id: 2n, isLearner: true, clientUrls: ["http://b:2379"] },
];
const listing = (isLearner: boolean) => () => ({ header: header(7), members: [...OTHERS, { id: 0x1fn, isLearner }] });
const update = (answers: Answers) => etcdctl(["member", "update", "1f", "--peer-urls=http://h:2380"], { answers });
const failing = (error: Error) => () => Promise.reject(error);

test.each([
  ["3.4.37", "3.4.37", 1],
  ["3.5.30", "3.5.30", 1],
  ["3.6.11", "3.6.11", 1],
  ["3.5.31", "3.5.30", 1],
  ["3.5.31", "3.5.31", 0],
  ["3.6.12", "3.7.0", 0],
])("member update of a learner through etcd %s beside %s exits with %i", async (own, other, code) => {
  const Status: Answers[string] = (_, { endpoint }) => ({ version: endpoint === "http://b:2379" ? other : own });
  const { exit, calls } = await update({ MemberList: listing(true), Status, MemberUpdate: listing(true) });
  expect([exit, calls.some(({ method }) => method === "MemberUpdate")]).toEqual([code, code === 0]);
});

test.each([
  ["the member is a voter", listing(false)],
  ["the list is refused", failing(etcdError("etcdserver: permission denied"))],
])("member update goes on if %s", async (_, MemberList) => {
  expect(await update({ MemberList, MemberUpdate: listing(false) })).toMatchObject({ exit: 0, err: "" });
});

test("member update waits only once for a cluster that does not answer", async () => {
  const { exit, calls } = await update({ MemberList: failing(rpcError(4, DEADLINE_TEXT)) });
  expect([exit, calls.map(({ method }) => method)]).toEqual([1, ["MemberList"]]);
});
