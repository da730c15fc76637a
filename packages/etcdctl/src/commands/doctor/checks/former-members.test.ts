import { once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { examined } from "../../../testing/examination.ts";
import { checkConnections } from "./cluster.ts";
import { checkFormerMembers, findFormerMembers } from "./former-members.ts";

const DOWN = { next: "systemctl status etcd", nextOn: "c" };
const FORMER = {
  next: "etcdutl migrate --data-dir DATA_DIR --target-version 3.6",
  severity: "problem",
  text: expect.stringContaining("before you stop the next"),
};

test.each([
  ["has it", { 1: {}, 2: {}, 3: {} }, DOWN],
  ["lacks it", { 1: {}, 2: {} }, FORMER],
  ["lists nobody", {}, DOWN],
])("doctor advises on a silent member if the leader's raft node %s", async (_, progress, finding) => {
  const page = JSON.stringify({ cmdline: [], "raft.status": { id: "1", progress } });
  const server = http.createServer((_, response) => response.end(page)).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const measured = examined({
    a: { endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, status: { version: "3.6.14" } },
    c: { outage: { step: "tcp", problem: "refused", advice: "" } },
  });
  const formerIds = await findFormerMembers(measured.members, { tls: undefined, timeoutMs: 60_000 });
  const examination = { ...measured, formerIds };
  expect([...checkConnections(examination), ...checkFormerMembers(examination)]).toMatchObject([finding]);
});

test("a former member is only a notice if a current one answers at its URL", () => {
  const measured = examined({});
  const members = measured.members.map((each) =>
    each.id === 3n ? { ...each, status: undefined, answeredBy: "1" } : each,
  );
  expect(checkFormerMembers({ ...measured, members, formerIds: [3n] })).toMatchObject([{ severity: "notice" }]);
});
