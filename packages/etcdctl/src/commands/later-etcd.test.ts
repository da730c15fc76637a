// Runs doctor, top and defrag on the recorded metrics and Status of etcd 3.6 and 3.7.
import { once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { type Answers, etcdctl, type Outcome } from "../testing/harness.ts";
import { recordedLeader } from "../testing/later-etcd.ts";

const VERSIONS = ["3.6", "3.7"];

/** Runs a command on a terminal, against the recorded leader alone. @param patch another release of 3.6 to pose as */
async function against(version: string, line: string, patch = "3.6.14"): Promise<Outcome> {
  const { page, status } = recordedLeader(version);
  const server = http.createServer((_, response) => response.end(page.replaceAll("3.6.14", patch)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());

  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const answers: Answers = {
    Status: () => ({ ...status, version: status.version.replace("3.6.14", patch) }),
    MemberList: () => ({ header: status.header, members: [{ id: status.leader, name: "a", clientUrls: [url] }] }),
    Range: () => ({}),
    Compact: () => ({}),
    Defragment: () => ({}),
  };
  return etcdctl([...line.split(" "), `--endpoints=${url}`], { answers, isTerminal: true, env: { TERM: "dumb" } });
}

test.each(VERSIONS)("doctor reads the quota and the timings of etcd %s, and finds no problem", async (version) => {
  const { out } = await against(version, "doctor --interval=1ms -w json");
  const durations = { etcd_disk_wal_fsync_duration_seconds: { meanMs: expect.any(Number) } };
  expect(JSON.parse(out)).toMatchObject({ isHealthy: true, members: [{ isLeader: true, quota: 2 ** 31, durations }] });
});

test.each(VERSIONS)("top reads the metrics of etcd %s", async (version) => {
  const { out, err } = await against(version, "top --once --interval=500ms --writes=false -w json");
  const member = { quotaBytes: 2 ** 31, watchers: 0, requestsPerSecond: 0, fsync: { isRecent: false } };
  expect(JSON.parse(out)).toMatchObject({ leader: "a", revision: 34, members: [member] });
  expect(err).toBe("");
});

test.each(VERSIONS)(
  "defrag knows the pauses of etcd %s, and does not wait for a finished download",
  async (version) => {
    expect((await against(version, "defrag --cluster --dry-run")).err).toContain("it has had none since its start");
    const { exit, out, err } = await against(version, "defrag --cluster --when=size<1%");
    expect([exit, out]).toEqual([0, expect.stringContaining("on 1 of 1 members")]);
    expect(out + err).not.toMatch(/waiting|Warning/);
  },
);

test("top says that etcd 3.6.5 may not count all calls", async () => {
  const { err } = await against("3.6", "top --once --interval=500ms --writes=false", "3.6.5");
  expect(err).toContain("rates may be incomplete");
});

test.each([
  ["3.6.5", true],
  ["3.6.11", false],
])("doctor asks for a later patch of %s before 3.7: %s", async (patch, asks) => {
  const { out } = await against("3.6", "doctor --interval=1ms --target-version=3.7 -w json", patch);
  expect(out.includes("requires 3.6.11")).toBe(asks);
});
