/** Tests what a member answers while it acts as etcd 3.6 or 3.7; with the real releases, compares them too. */
import fs from "node:fs";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { Code, KV } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { ctl, tryCtl } from "../harness/cluster.ts";
import { httpGet, Member, must, ourBin, temporaryFolder, until } from "../harness/processes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";

const real36 = process.env["ETCD_REAL_36_BIN"] ?? "";
const real37 = process.env["ETCD_REAL_37_BIN"] ?? "";
const SEND_LOOP = "etcd_debugging_server_watch_send_loop";

const actAs = (bin: string, version: string) => (bin === ourBin ? [`--emulated-version=${version}`] : []);

it.for([
  ["this server", "3.5", Code.Unavailable, ourBin],
  ["this server", "3.6", Code.FailedPrecondition, ourBin],
  ["this server", "3.7", Code.FailedPrecondition, ourBin],
  ["etcd", "3.6", Code.FailedPrecondition, real36],
  ["etcd", "3.7", Code.FailedPrecondition, real37],
] as const)("a learner of %s %s refuses calls with code %i", async ([, version, code, bin], { skip }) => {
  skip(bin === "", "needs the real release");
  await using cluster = await TestCluster.start({ bins: [bin], flagsOf: async () => actAs(bin, version) });
  const learner = await cluster.addMember(bin, { isLearner: true });
  await cluster.launch(learner);
  await until("the learner serves", () => must("etcdctl", ["--endpoints", learner.endpoint, "endpoint", "status"]));
  await using client = await connect({ endpoints: [learner.endpoint] });
  const key = Buffer.from("a");
  const refusal = { kind: "NotSupportedForLearner", code };
  await expect(client.call(KV.methods.put, { key })).rejects.toMatchObject(refusal);
  if (code !== Code.Unavailable) await expect(client.call(KV.methods.range, { key })).rejects.toMatchObject(refusal);
  // A client that also knows a voter goes on to it.
  const endpoints = [learner.endpoint, (cluster.slots[0] as Slot).endpoint];
  await using both = await connect({ endpoints });
  for (let i = 0; i < 4; i++) await both.call(KV.methods.put, { key });
  expect(await must("etcdctl", ["--endpoints", endpoints.join(), "put", "a", "1"])).toBe("OK\n");
});

it.for([
  ["this server", ourBin],
  ["etcd 3.7", real37],
] as const)("%s has the metrics, the streamed range and the AuthStatus of 3.7", async ([, bin], { skip }) => {
  skip(bin === "", "needs ETCD_REAL_37_BIN");
  using folder = temporaryFolder("release");
  const flags = ["--feature-gates=PriorityRequest=true", "--watch-progress-notify-interval=100ms"];
  await using member = await Member.start({
    dataDir: path.join(folder.path, "data"),
    bin,
    flags: [...flags, ...actAs(bin, "3.7")],
  });
  await using client = await connect({ endpoints: [member.endpoint] });
  const { header } = await client.call(KV.methods.put, { key: Buffer.from("a"), value: Buffer.from("1") });
  await ctl(member, "put", "b", "2");
  await client.call(KV.methods.txn, {});
  await tryCtl(member, "get", "a", "--rev=9");
  expect(await ctl(member, "get", "", "--prefix", "--stream")).toBe("a\n1\nb\n2\n");
  const limited = ["get", "", "--prefix", "--limit=1", "-w", "json"];
  expect(await ctl(member, ...limited, "--stream")).toBe(await ctl(member, ...limited));
  const watcher = client.kv.watch({ key: Buffer.from("a"), startRevision: header?.revision ?? 0 });
  await watcher[Symbol.asyncIterator]().next();

  const text = await until("a progress tick has been timed", async () => {
    const metrics = await httpGet(`${member.clientUrl}/metrics`);
    return !metrics.includes(`${SEND_LOOP}_progress_duration_seconds_count 0\n`) && metrics;
  });
  for (const line of [
    'etcd_server_feature_enabled{name="FastLeaseKeepAlive",stage="BETA"} 1',
    'etcd_server_feature_enabled{name="PriorityRequest",stage="ALPHA"} 1',
    'etcd_server_request_duration_seconds_count{success="true",type="Put"} 2',
    'etcd_server_request_duration_seconds_count{success="true",type="ReadonlyTxn"} 1',
    'etcd_server_request_duration_seconds_count{success="false",type="Range"} 1',
    'etcd_server_request_duration_seconds_bucket{success="true",type="Put",le="8.192"} 2',
    'etcd_server_version{server_version="3.7.1"} 1',
    `${SEND_LOOP}_control_stream_duration_seconds_count 1`,
    `${SEND_LOOP}_watch_stream_duration_seconds_count 1`,
    `${SEND_LOOP}_watch_stream_duration_per_event_seconds_count 1`,
  ]) {
    expect(text).toContain(`\n${line}\n`);
  }

  const file = path.join(folder.path, "backup.db");
  await ctl(member, "snapshot", "save", file);
  expect(await must("etcdutl", ["snapshot", "status", file])).toMatch(/, 3\.7\.0\n$/);
  const dataDir = path.join(folder.path, "restored");
  await must("etcdutl", ["snapshot", "restore", file, "--data-dir", dataDir]);
  await using restored = await Member.start({ dataDir, flags: actAs(ourBin, "3.7") });
  await until("the restored cluster has version 3.7", async () =>
    (await httpGet(`${restored.clientUrl}/version`)).includes('"etcdcluster":"3.7.0","storage":"3.7.0"'),
  );

  await ctl(member, "user", "add", "root:secret");
  await ctl(member, "user", "grant-role", "root", "root");
  await ctl(member, "auth", "enable");
  expect(await ctl(member, "auth", "status")).toBe("Authentication Status: true\nAuthRevision: 3\n");
  await expect(ctl(member, "user", "list")).rejects.toThrow("user name is empty");
  await expect(ctl(member, "auth", "status", "--auth-jwt-token=wrong")).rejects.toThrow("invalid auth token");
  const { token } = await client.auth.authenticate("root", "secret");
  expect(await ctl(member, "user", "list", `--auth-jwt-token=${token}`)).toBe("root\n");
  expect(await ctl(member, "get", "a", "--stream", `--auth-jwt-token=${token}`)).toBe("a\n1\n");
});

it("a member of 3.6 has neither the metrics of 3.7 nor its AuthStatus", async () => {
  using folder = temporaryFolder("release");
  await using member = await Member.start({ dataDir: path.join(folder.path, "data"), flags: actAs(ourBin, "3.6") });
  expect(await httpGet(`${member.clientUrl}/metrics`)).not.toMatch(/request_duration|send_loop|FastLeaseKeepAlive/);
  await ctl(member, "user", "add", "root:secret");
  await ctl(member, "user", "grant-role", "root", "root");
  await ctl(member, "auth", "enable");
  await expect(ctl(member, "auth", "status")).rejects.toThrow("user name is empty");
});

it.for([
  ["this server", ourBin],
  ["etcd", real37],
] as const)("a new cluster with %s as 3.7 survives a member that acts as 3.5", async ([, bin], { skip }) => {
  skip(bin === "", "needs ETCD_REAL_37_BIN");
  const flagsOf = async ({ name }: Slot) => (name === "m1" ? [] : actAs(bin, "3.7"));
  await using cluster = await TestCluster.start({ bins: [ourBin, bin, bin], flagsOf });
  const [old, ...others] = cluster.slots as [Slot, ...Slot[]];
  expect(old.member?.log).toContain("restart it with --emulated-version=3.7");
  await old.member?.stop();
  const log = path.join(old.dataDir, "member", "wal");
  const text = fs.readFileSync(path.join(log, fs.readdirSync(log).find((name) => name.endsWith(".wal")) ?? ""));
  expect(text.includes("/0/members/") || text.includes("/0/version")).toBe(false);

  old.flags = [...old.flags, ...actAs(ourBin, "3.7")];
  await cluster.restart(old);
  for (const { endpoint } of [old, ...others]) {
    await until("the cluster has version 3.7", async () =>
      (await httpGet(`http://${endpoint}/version`)).includes('"etcdcluster":"3.7.0","storage":"3.7.0"'),
    );
  }
});
