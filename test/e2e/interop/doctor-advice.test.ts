/** Stages faults on the original etcd, runs the commands that `doctor` prints, and then writes a key. */
import { execFile } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { AlarmAction, AlarmType, Maintenance } from "@etcd-ts/client/wire";
import { describe, expect, it } from "vitest";
import { Authority } from "../harness/certificates.ts";
import {
  cleanEnvironment,
  freePort,
  Member,
  must,
  ourBin,
  realBin,
  run,
  temporaryFolder,
  until,
} from "../harness/processes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";

interface Finding {
  readonly step: string;
  readonly member?: string;
  readonly text: string;
  readonly command: string;
}

const bin = String(realBin);
const start = (members: number, ...flags: string[]) =>
  TestCluster.start({ bins: Array(members).fill(bin), flags: ["--unsafe-no-fsync", ...flags] });
const ctl = (at: string, ...words: string[]) =>
  must("etcdctl", [`--endpoints=${at}`, "--command-timeout=60s", ...words]);
const write = (at: string, ...flags: string[]) =>
  until(
    "a key is written",
    async () => (await run("etcdctl", [`--endpoints=${at}`, ...flags, "put", "k", "v"])).code === 0,
  );

/** Waits until doctor has a finding with this text. */
const finding = (at: string, text: RegExp, ...flags: string[]): Promise<Finding> =>
  until(`doctor finds ${text}`, async () => {
    const words = [`--endpoints=${at}`, "doctor", "--interval=10ms", "--command-timeout=2s", "-w", "json", ...flags];
    const { findings = [] } = JSON.parse((await run("etcdctl", words)).stdout || "{}");
    return findings.find((each: Finding) => text.test(each.text));
  });

async function shell(line: string, cwd?: string): Promise<string> {
  const env = cleanEnvironment({
    PATH: `${ourBin}:${process.env["PATH"]}`,
    ETCDCTL_COMMAND_TIMEOUT: "20s",
    ETCDCTL_DIAL_TIMEOUT: "20s",
  });
  const { stdout, stderr } = await promisify(execFile)("bash", ["-c", line], { env, cwd });
  return stdout + stderr;
}

/** Runs the command with its placeholders filled in, and after a dry run the real one. */
async function follow({ command }: Finding, values: Record<string, string> = {}, cwd?: string): Promise<string> {
  const line = Object.entries(values).reduce((text, [name, value]) => text.replace(name, value), command);
  if (line.includes(" --dry-run")) await shell(line, cwd);
  return shell(line.replace(" --dry-run", ""), cwd);
}

async function fill({ endpoint }: Slot): Promise<void> {
  const put = () => run("etcdctl", [`--endpoints=${endpoint}`, "put", "large", "v".repeat(100_000)]);
  await until("the quota is reached", async () => (await put()).stderr.includes("space exceeded"));
}

async function restartWith(cluster: TestCluster, slot: Slot, ...flags: string[]): Promise<void> {
  await slot.member?.stop();
  slot.flags = [...slot.flags, ...flags];
  await cluster.launch(slot);
  await until("it serves", async () => (await run("etcdctl", [`--endpoints=${slot.endpoint}`, "get", "k"])).code === 0);
}

async function replace(cluster: TestCluster, slot: Slot, found: Finding): Promise<string> {
  const output = await until("it is replaced", () => follow(found).catch(() => undefined));
  await cluster.kill(slot);
  fs.rmSync(slot.dataDir, { recursive: true });
  slot.flags = [
    ...slot.flags,
    "--initial-cluster-state=existing",
    `--initial-cluster=${/CLUSTER="(.*)"/.exec(output)?.[1]}`,
  ];
  await cluster.launch(slot);
  return output;
}

describe.skipIf(!realBin)("doctor's advice ends with a working cluster", () => {
  it("after NOSPACE, with the metrics on another port, and after the quota was raised", async () => {
    await using cluster = await start(1, "--quota-backend-bytes=1000000");
    const [slot] = cluster.slots as [Slot];
    await fill(slot);
    expect(await follow(await finding(slot.endpoint, /NOSPACE/))).toContain("writes are accepted again");
    await write(slot.endpoint);

    await fill(slot);
    const metrics = `http://127.0.0.1:${await freePort()}`;
    await restartWith(cluster, slot, "--quota-backend-bytes=50000", `--listen-client-http-urls=${metrics}`);
    const unknown = await run("etcdctl", [`--endpoints=${slot.endpoint}`, "space", "recover"]);
    expect(unknown).toMatchObject({ code: 1, stdout: expect.stringContaining("of an unknown quota") });
    expect(unknown.stderr).toMatch(/--metrics-urls.*and refuses writes: the alarm remains/s);
    expect(await ctl(slot.endpoint, "alarm", "list")).toContain("NOSPACE");

    await restartWith(cluster, slot, "--quota-backend-bytes=100000000");
    const raised = await finding(slot.endpoint, /`etcdctl alarm disarm` is enough/, `--metrics-urls=${metrics}`);
    expect(await follow(raised)).toMatch(/of 100 MB.*writes are accepted again.*alarm disarm` is enough/s);
    await write(slot.endpoint);
  });

  it("after different data and the alarm CORRUPT, which outlasts the member", async () => {
    await using cluster = await start(3);
    const [a, , c] = cluster.slots as [Slot, Slot, Slot];
    await ctl(a.endpoint, "put", "k", "the right value");
    await cluster.settledHash();
    await c.member?.stop();
    const database = path.join(c.dataDir, "member/snap/db");
    fs.writeFileSync(database, fs.readFileSync(database, "latin1").replaceAll("right value", "wrong value"), "latin1");
    await cluster.restart(c);
    const alarm = { action: AlarmAction.Activate, alarm: AlarmType.Corrupt, memberId: c.id };
    await (await cluster.client).call(Maintenance.methods.alarm, alarm, { timeoutMs: 60_000 });
    expect((await finding(a.endpoint, /CORRUPT/)).command).toMatch(/doctor --hashes$/);
    expect(await replace(cluster, c, await finding(a.endpoint, /its data differs/, "--hashes"))).toContain(
      "alarm disarm",
    );
    const agreed = await finding(a.endpoint, /no longer in the cluster.*agree now/, "--hashes");
    expect(agreed.member).toBe(c.id?.toString(16));
    await follow(agreed);
    await write(c.endpoint);
  });

  it("after a member has lost its data, a lost quorum, and a learner that was never promoted", async () => {
    await using cluster = await start(3);
    const [a, b, c] = cluster.slots as [Slot, Slot, Slot];
    await cluster.kill(c);
    fs.rmSync(c.dataDir, { recursive: true });
    await restartWith(cluster, c, `--initial-cluster=${c.name}=${c.peerUrl}`);
    await replace(cluster, c, await finding(a.endpoint, /has founded a cluster of its own/));
    await write(c.endpoint);

    await Promise.all([cluster.kill(b), cluster.kill(c)]);
    expect((await finding(a.endpoint, /the quorum is lost/)).command).toBe("systemctl status etcd");
    await Promise.all([cluster.restart(b), cluster.restart(c)]);

    const learner = await cluster.addMember(bin, { isLearner: true });
    await cluster.launch(learner);
    const caughtUp = await finding(a.endpoint, /does not vote yet/);
    await until("it is promoted", () => follow(caughtUp).catch(() => undefined));
    await write(learner.endpoint);
  });

  it("after a member that never started, with and without a quorum", async () => {
    await using cluster = await start(1);
    const [slot] = cluster.slots as [Slot];
    const add = async (...flags: string[]) =>
      ctl(slot.endpoint, "member", "add", "new", `--peer-urls=http://127.0.0.1:${await freePort()}`, ...flags);
    await add("--learner");
    await follow(await finding(slot.endpoint, /never started.*or remove it/));
    await add();
    const lost = await finding(slot.endpoint, /Removing it needs a quorum/);
    await slot.member?.stop();
    expect(await follow(lost, { "/var/lib/etcd": slot.dataDir })).toContain("--force-new-cluster");
    await restartWith(cluster, slot, "--force-new-cluster");
    await write(slot.endpoint);
  });

  it("after the same restore on each machine", async () => {
    await using cluster = await start(2);
    const [a, b] = cluster.slots as [Slot, Slot];
    const [snapshot, both] = [path.join(cluster.folder.path, "s.db"), `${a.endpoint},${b.endpoint}`];
    await ctl(a.endpoint, "snapshot", "save", snapshot);
    const restoreEach = async (restore: (slot: Slot) => unknown) => {
      for (const slot of [a, b]) {
        await cluster.kill(slot);
        fs.rmSync(slot.dataDir, { recursive: true });
        await restore(slot);
      }
      await Promise.all([cluster.restart(a), cluster.restart(b)]);
    };
    await restoreEach(({ dataDir }) => must("etcdutl", ["snapshot", "restore", snapshot, `--data-dir=${dataDir}`]));
    const twin = await finding(both, /is a separate cluster/);
    const { stderr } = await run("etcdctl", [`--endpoints=${both}`, "defrag", "--cluster", "--dry-run"]);
    expect(stderr).toContain("the endpoints belong to different clusters");
    const alias = await run("etcdctl", [
      `--endpoints=${a.endpoint},localhost:${a.clientPort}`,
      "doctor",
      "--interval=10ms",
    ]);
    expect(alias.stdout).not.toContain("separate cluster");

    await follow(await finding(a.endpoint, /no other machine can join/), { PEER_URL: a.peerUrl });
    expect(await ctl(a.endpoint, "member", "list")).toContain(a.peerUrl);

    const members = `${a.name}=${a.peerUrl},${b.name}=${b.peerUrl}`;
    await follow(twin, { "RIGHT.db": snapshot, "NAME=PEER_URL,...": members }, cluster.folder.path);
    await restoreEach(({ name, dataDir }) => fs.renameSync(path.join(cluster.folder.path, "restored", name), dataDir));
    await write(a.endpoint);
    expect(await ctl(b.endpoint, "get", "k")).toBe("k\nv\n");
  });

  it("after a user with too few rights", async () => {
    await using cluster = await start(1, "--bcrypt-cost=4");
    const [{ endpoint }] = cluster.slots as [Slot];
    for (const line of ["user add root:secret", "user grant-role root root", "auth enable"]) {
      await ctl(endpoint, ...line.split(" "));
    }
    const { command } = await finding(endpoint, /refuses to tell its status/);
    expect(await shell(`ETCDCTL_PASSWORD=secret ${command} --interval=10ms || true`)).toMatch(/m1 \(leader\)/);
    await write(endpoint, "--user=root:secret");
  });

  it.for(["TLS1.2", "TLS1.3"])("after a missing or refused client certificate, with %s", async (version) => {
    using temporary = temporaryFolder("doctor-advice");
    const folder = temporary.path;
    const [authority, other] = [await Authority.create(folder), await Authority.create(folder, "other")];
    const [good, foreign] = [await authority.issue("good", "good"), await other.issue("foreign", "foreign")];
    const url = `https://127.0.0.1:${await freePort()}`;
    await using _member = await Member.launch({
      bin,
      dataDir: path.join(folder, "data"),
      flags: [
        ...[`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, `--tls-max-version=${version}`],
        ...[`--cert-file=${good.certFile}`, `--key-file=${good.keyFile}`],
        ...[`--trusted-ca-file=${authority.caFile}`, "--client-cert-auth"],
      ],
    });
    const ca = `--cacert=${authority.caFile}`;
    await write(url, ca, `--cert=${good.certFile}`, `--key=${good.keyFile}`);
    await finding(url, /the client certificate is missing/, ca);
    const flags = [ca, `--cert=${foreign.certFile}`, `--key=${foreign.keyFile}`];
    const { command } = await finding(url, /refuses the client certificate/, ...flags);
    const filled = command.replace("CERT", good.certFile).replace("KEY", good.keyFile);
    expect(await shell(`${filled} --interval=10ms || true`)).toContain("default (leader)");
  });
});
