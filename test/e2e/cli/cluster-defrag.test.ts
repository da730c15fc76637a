/** The guards of `etcdctl cluster defrag`, with stand-ins for ssh, systemd and the containers. */
import fs from "node:fs";
import { AlarmAction, AlarmType } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { type Ended, Member, ourBin, type RunOptions, runFile } from "../harness/processes.ts";
import { StandInHosts } from "../harness/stand-in-hosts.ts";

const NAMES = ["m1", "m2", "m3"];

describe.runIf(process.platform === "linux")("cluster defrag", () => {
  let hosts: StandInHosts;
  const defrag = (words: readonly string[] = hosts.operands(), options?: RunOptions): Promise<Ended> =>
    hosts.etcdctl(["cluster", "defrag", "--pause=0s", "--command-timeout=3s", ...words], options);
  const writeAll = (file: string, text: string): void => {
    for (const name of NAMES) hosts.write(`${name}/${file}`, text);
  };
  const withoutHosts = (): string[] => hosts.events().map((event) => event.slice(3));

  function expectRefusal({ code, stderr }: Ended, error: RegExp): void {
    expect(stderr).toMatch(error);
    expect([code, hosts.events().filter((event) => event.includes("stop"))]).toEqual([1, []]);
  }

  beforeAll(async () => {
    hosts = await StandInHosts.start(3);
  });
  beforeEach(() => hosts.reset());
  afterAll(() => hosts?.[Symbol.asyncDispose]());

  it("refuses a member whose next start would force a new cluster", async () => {
    hosts.write("m2/etcd.show", "Environment=ETCD_FORCE_NEW_CLUSTER=1\n");
    expectRefusal(await defrag(), /force-new-cluster is set in the unit etcd on m2/);
  });

  it("reads the members' IDs although ETCDCTL_HEX is set", async () => {
    const { code, stderr } = await defrag([...hosts.operands(), "--dry-run"], { env: { ETCDCTL_HEX: "true" } });
    expect(code, stderr).toBe(0);
  });

  it("refuses hosts of another cluster than the one that it checks", async () => {
    await using other = await Member.start({ dataDir: hosts.path("other") });
    const result = await defrag(hosts.operands().slice(0, 2), { env: { ETCDCTL_ENDPOINTS: other.endpoint } });
    expectRefusal(result, /member m1 on m1 is not a member of the cluster at/);
  });

  it("refuses a cluster that cannot spare a voter, and offers the online command", async () => {
    await using alone = await Member.start({ dataDir: hosts.path("alone") });
    hosts.write("m1/etcd.start", "");
    const result = await defrag([alone.dataDir, "m1"], { env: { ETCDCTL_ENDPOINTS: alone.endpoint } });
    expectRefusal(result, /fewer than 3 voters/);
    const line = /^ {2}etcdctl (.*)$/m.exec(result.stderr)![1]!;
    expect(await runFile("sh", ["-c", `${ourBin}/etcdctl ${line}`])).toMatchObject({ code: 0 });
  });

  it("refuses if systemd would stop Patroni", async () => {
    hosts.write("m2/etcd.show", "RequiredBy=between.service\n");
    hosts.write("m2/between.show", "RequiredBy=patroni@17-main.service\n");
    hosts.write("m2/patroni@17-main.unit", "active\n");
    expectRefusal(await defrag(), /would stop patroni@17-main together with etcd on m2.* defrag --cluster\n/s);
  });

  it("refuses while an API server is not ready", async () => {
    await hosts.useKubeadm();
    hosts.write("m3/unready", "\n");
    expectRefusal(await defrag(), /API server on m3 is not ready\n {2}\[-\]informer-sync failed/);
  });

  it("asks with another node's kubectl, and refuses if no node has one", async () => {
    await hosts.useKubeadm({ "advertise-address": "127.0.0.1" });
    for (const name of ["m1", "m2"]) hosts.write(`${name}/no-kubectl`, "");
    const { code, stderr } = await defrag([...hosts.operands(), "--dry-run"]);
    expect([code, [...new Set(hosts.events())]], stderr).toEqual([0, ["m3 ready"]]);
    hosts.write("m3/no-kubectl", "");
    expectRefusal(await defrag(), /cannot run kubectl on m1/);
  });

  it("starts the member and its dependents after a failure, and goes no further", async () => {
    writeAll("failing", "defrag");
    writeAll("etcd.show", "RequiredBy=flannel.service\n");
    writeAll("flannel.unit", "active\n");
    const { code, stderr } = await defrag();
    expect([code, withoutHosts()], stderr).toEqual([1, ["stop flannel", "stop etcd", "start etcd"]]);
    for (const name of NAMES) expect(fs.readFileSync(hosts.path(`${name}/flannel.unit`), "utf8")).toBe("active\n");
  });

  it("starts the member after Ctrl-C, and goes no further", async () => {
    const { code, stderr } = await defrag([...hosts.operands(), "-w=json"], { interruptAt: /Stopping etcd on m\d\n$/ });
    expect([code, withoutHosts()], stderr).toEqual([130, ["stop etcd", "start etcd"]]);
  });

  it("takes the leader last, and the next node only when the last API server is ready", async () => {
    await hosts.useKubeadm();
    const leader = await hosts.cluster.leader();
    const { code, stdout, stderr } = await defrag([...hosts.operands(), "--yes", "-w=json"], { stdin: "" });
    expect(code, stderr).toBe(0);
    const order = JSON.parse(stdout).hosts.map(({ host }: { host: string }) => host);
    expect([order.length, order.at(-1)]).toEqual([3, leader.name]);

    const events = hosts.events();
    for (const name of order) expect(events[events.indexOf(`${name} start etcd`) + 1]).toBe(`${name} ready`);
  });

  it("offers space recover under NOSPACE", async () => {
    const client = await hosts.cluster.client;
    await client.maintenance.alarm(AlarmAction.Activate, AlarmType.NoSpace, hosts.cluster.slots[0]!.id!);
    const result = await defrag();
    const words = /^ {2}etcdctl (.* space recover)$/m.exec(result.stderr)?.[1]?.split(" ") ?? ["alarm", "disarm"];
    const recovered = await hosts.etcdctl(words);
    expectRefusal(result, /is out of space/);
    expect([recovered.code, (await hosts.etcdctl(["alarm", "list"])).stdout], recovered.stderr).toEqual([0, ""]);
  });

  it("accepts a learner, but not a fourth voter that has never started", async () => {
    const voters = hosts.operands();
    const env = { ETCDCTL_ENDPOINTS: hosts.cluster.slots[0]!.endpoint };
    await hosts.cluster.addMember(ourBin, { isLearner: true });
    const accepted = await defrag([...voters, "--dry-run"], { env });
    expect([accepted.code, hosts.events()], accepted.stderr).toEqual([0, []]);

    const voter = await hosts.cluster.addMember(ourBin);
    expectRefusal(await defrag(voters, { env }), new RegExp(`voter ${voter.id!.toString(16)} has never started`));
  });
});
