import { once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { EtcdError, type StatusResponse } from "@etcd-ts/client/wire";
import { expect, onTestFinished, test } from "vitest";
import { type Answers, etcdctl, header } from "../testing/harness.ts";

type Choose = () => number;

function roundRobin(): Choose {
  let turn = 0;
  return () => (turn++ % 3) + 1;
}

interface Stage {
  readonly calls: Choose;
  readonly pages: Choose;
  readonly hasOwnUrls?: boolean;
  readonly status?: Partial<StatusResponse>;
}

/** Runs a command through a balancer. Member N has a database of N bytes, and a quota of N thousand. */
async function runThroughBalancer(command: string, stage: Stage, ...flags: string[]) {
  const server = http.createServer((_, response) => {
    const id = stage.pages();
    response.end(`etcd_server_id{server_id="${id}"} 1\netcd_server_quota_backend_bytes ${id}000\n`);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const members = [1n, 2n, 3n].map((id) => ({
    id,
    name: `m${id}`,
    clientUrls: [stage.hasOwnUrls ? `unix:///nonexistent/${id}` : url],
  }));
  const answers: Answers = {
    MemberList: () => ({ header: header(7), members }),
    Status: (_, { endpoint = url }) => {
      if (endpoint !== url) throw new EtcdError("Timeout");
      const id = stage.calls();
      return {
        header: { ...header(7), memberId: BigInt(id) },
        leader: 1n,
        dbSize: id,
        version: "3.5.16",
        ...stage.status,
      };
    },
    Range: () => ({}),
    LeaseLeases: () => ({}),
    Watch: () => [],
  };
  const interval = command === "top" ? "--interval=500ms" : "--interval=10ms";
  return etcdctl([`--endpoints=${url}`, command, interval, ...flags], { answers });
}

async function throughBalancer(command: string, stage: Stage, code = 0) {
  const { exit, out } = await runThroughBalancer(command, stage, "-w", "json");
  expect(exit).toBe(code);
  const report = JSON.parse(out);
  const figures = report.members.map(
    (row: Record<string, number>) => `${row["dbSize"] ?? "-"} of ${row["quota"] ?? row["quotaBytes"] ?? "-"}`,
  );
  return { out, figures };
}

const OWN_FIGURES = ["1 of 1000", "2 of 2000", "3 of 3000"];

test.each(["doctor", "top"])("%s shows each member's own figures behind a round robin", async (command) => {
  expect((await throughBalancer(command, { calls: roundRobin(), pages: roundRobin() })).figures).toEqual(OWN_FIGURES);
});

test.each([
  ["doctor", 1],
  ["top", 0],
])("%s shows no figures of a member for which another one answers, and exits with %i", async (command, code) => {
  const { figures, out } = await throughBalancer(command, { calls: () => 1, pages: () => 1 }, code);
  expect(figures).toEqual(["1 of 1000", "- of -", "- of -"]);
  expect(out).toContain("member 1 answers at its client URL");
});

test("doctor lists the metrics as not checked if it gets only another member's page", async () => {
  const { figures, out } = await throughBalancer("doctor", { calls: roundRobin(), pages: () => 2 });
  expect(figures).toEqual(["1 of -", "2 of 2000", "3 of -"]);
  expect(out).toMatch(/metrics of m1: \S+ member 2 answers there/);
});

test("doctor examines members through a balancer of calls if their own URLs are out of reach", async () => {
  const stage = { calls: roundRobin(), pages: roundRobin(), hasOwnUrls: true };
  expect((await throughBalancer("doctor", stage)).figures).toEqual(OWN_FIGURES);
});

const ONLY_FIRST: Stage = { calls: () => 1, pages: () => 1 };

test("doctor does not call the quorum lost if a balancer leads only to a member without a leader", async () => {
  const { exit, out } = await runThroughBalancer("doctor", { ...ONLY_FIRST, status: { leader: 0n } }, "-w", "json");
  expect(exit).toBe(1);
  expect(out).toContain("no leader on m1. Whether the cluster has a quorum is unknown, because m2, m3 could not");
});

test("doctor does not take members for down if another one answers for them", async () => {
  const stage = { ...ONLY_FIRST, status: { dbSize: 1000, errors: ["memberID:1 alarm:NOSPACE "] } };
  const { out } = await runThroughBalancer("doctor", stage, "--target-version=3.6", "-w", "json");
  expect(out).toContain("the alarm NOSPACE is raised");
  expect(out).not.toMatch(/first start|does not answer/);
});

test("top's first line counts the members that are not checked", async () => {
  expect((await runThroughBalancer("top", ONLY_FIRST)).out).toMatch(/^1 of 3 members answer, 2 not checked, leader m1/);
});
