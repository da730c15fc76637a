/** Stages faults on the original etcd, runs the commands that `doctor` prints, and then writes a key. */
import fs from "node:fs";
import path from "node:path";
import { AlarmAction, AlarmType, Maintenance } from "@etcd-ts/client/wire";
import { describe, expect, it } from "vitest";
import { rewriteValue } from "../../../packages/server/src/storage/testing/small-members.ts";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { Authority } from "../harness/certificates.ts";
import { freePort, Member, must, ourBin, realBin, run, temporaryFolder, until } from "../harness/processes.ts";
import { type Slot, TestCluster, threeOfOurs } from "../harness/test-cluster.ts";
import { bin, ctl, diverge, fill, finding, follow, replace, restartWith, shell, start, write } from "./advice.ts";

async function restoreEach(cluster: TestCluster, restore: (slot: Slot) => unknown): Promise<void> {
  for (const slot of cluster.slots) {
    await cluster.kill(slot);
    fs.rmSync(slot.dataDir, { recursive: true });
    await restore(slot);
  }
  await Promise.all(cluster.slots.map((slot) => cluster.restart(slot)));
}

const startRestored = (cluster: TestCluster) =>
  restoreEach(cluster, ({ name, dataDir }) => fs.renameSync(path.join(cluster.folder.path, "restored", name), dataDir));

it("doctor blames no member while one of etcd-ts repairs itself beside a diverged leader", async () => {
  await using cluster = await TestCluster.start({ bins: threeOfOurs, flags: ["--unsafe-no-fsync"], electionMs: 2000 });
  const [a, b, c] = cluster.slots as [Slot, Slot, Slot];
  await ctl(a.endpoint, "put", "account", "right");
  await cluster.settledHash();
  await a.member?.stop();
  await rewriteValue(a.dataDir, "right", "wrong");
  await cluster.restart(a);
  await c.member?.stop();
  fs.rmSync(path.join(c.dataDir, "member/snap/db.lmdb"));
  await cluster.launch(c);
  const waiting = await finding(b.endpoint, /the other members disagree/);
  expect([waiting.command, waiting.nextOn]).toEqual([
    expect.stringMatching(/ doctor --hashes --interval \S+$/),
    undefined,
  ]);
  const data = await finding(
    b.endpoint,
    /unknown which member is wrong.*stop the wrong member, so that m3 can copy/,
    "--hashes",
  );
  expect(data.member).toBeUndefined();
  await cluster.kill(a);
  await write(c.endpoint);
  expect(await ctl(c.endpoint, "get", "account")).toBe("account\nright\n");
});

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
    await diverge(cluster, c);
    const alarm = { action: AlarmAction.Activate, alarm: AlarmType.Corrupt, memberId: c.id };
    await (await cluster.client).call(Maintenance.methods.alarm, alarm, { timeoutMs: 60_000 });
    expect((await finding(a.endpoint, /CORRUPT/)).command).toMatch(/doctor --hashes --interval \S+$/);
    const hashes = await follow(await finding(a.endpoint, /CORRUPT.*Repair that first/, "--hashes"));
    expect(hashes.trim().split("\n")).toHaveLength(3);
    expect(await replace(cluster, c, await finding(a.endpoint, /its data differs/, "--hashes"))).toContain(
      "alarm disarm",
    );
    const agreed = await finding(a.endpoint, /no longer in the cluster.*agree now/, "--hashes");
    expect(agreed.member).toBe(c.id?.toString(16));
    await follow(agreed);
    await write(c.endpoint);
  });

  it("after different data without a majority", async () => {
    await using cluster = await start(2);
    const [a, b] = cluster.slots as [Slot, Slot];
    const folder = cluster.folder.path;
    await ctl(a.endpoint, "put", "account", "the right value");
    await cluster.settledHash();
    await diverge(cluster, b);
    const found = await finding(a.endpoint, /It is unknown which member is wrong/, "--hashes");
    expect(found.member).toBeUndefined();
    await ctl(a.endpoint, "snapshot", "save", path.join(folder, "ONE.db"));
    await ctl(b.endpoint, "snapshot", "save", path.join(folder, "OTHER.db"));
    expect(await shell(`${found.command} || true`, folder)).toContain("~ account");
    await shell(
      `etcdutl-ts snapshot restore ONE.db --all --data-dir restored --initial-cluster m1=${a.peerUrl},m2=${b.peerUrl}`,
      folder,
    );
    await startRestored(cluster);
    await write(b.endpoint);
    expect(await ctl(b.endpoint, "get", "account")).toContain("the right value");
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
    await finding(a.endpoint, /the quorum is lost. Start the members that are down/);
    expect((await finding(a.endpoint, /^no answer/)).command).toBe("systemctl status etcd");
    await Promise.all([cluster.restart(b), cluster.restart(c)]);

    const learner = await cluster.addMember(bin, { isLearner: true });
    await cluster.launch(learner);
    const unlisted = await finding(learner.endpoint, /a learner does not list the members/);
    const voter = `${unlisted.command.replace("VOTER", a.endpoint)} --interval=10ms || true`;
    expect(await shell(voter)).toContain(`${learner.name} (learner)`);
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
    const cwd = cluster.folder.path;
    const inspected = await follow(lost, { DATA_DIR: slot.dataDir });
    await followAdvice(await followAdvice(inspected, { cwd, only: / salvage / }), { cwd, only: /--initial-cluster/ });
    await cluster.restart(slot);
    await write(slot.endpoint);
  });

  it("after the same restore on each machine", async () => {
    await using cluster = await start(2);
    const [a, b] = cluster.slots as [Slot, Slot];
    const [snapshot, both] = [path.join(cluster.folder.path, "s.db"), `${a.endpoint},${b.endpoint}`];
    await ctl(a.endpoint, "snapshot", "save", snapshot);
    await restoreEach(cluster, ({ dataDir }) =>
      must("etcdutl", ["snapshot", "restore", snapshot, `--data-dir=${dataDir}`]),
    );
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
    const values = { "RIGHT.db": snapshot, "NAME=PEER_URL,...": members, DATA_DIR: a.dataDir };
    const commands = (await follow(twin, values)).match(/^etcdutl-ts .*/gm) ?? [];
    for (const slot of cluster.slots) await cluster.kill(slot);
    for (const { name, dataDir } of cluster.slots)
      await followAdvice(commands, { only: new RegExp(`--name ${name} `), values: { [a.dataDir]: dataDir } });
    await Promise.all(cluster.slots.map((slot) => cluster.restart(slot)));
    await write(a.endpoint);
    expect(await ctl(b.endpoint, "get", "k")).toBe("k\nv\n");
  });

  it("after the loss of all voters, from the data directory of a learner", async () => {
    await using cluster = await start(1);
    const [voter] = cluster.slots as [Slot];
    const folder = cluster.folder.path;
    await ctl(voter.endpoint, "put", "account", "1000");
    const learner = await cluster.addMember(bin, { isLearner: true });
    await cluster.launch(learner);
    await finding(voter.endpoint, /does not vote yet/);
    await voter.member?.stop();
    await learner.member?.stop();
    const inspected = await runInstalled("etcdutl", ["inspect", learner.dataDir, "-w", "json"]);
    const { text, commands } = JSON.parse(inspected.stdout).next;
    expect([inspected.code, text]).toEqual([20, expect.stringContaining("is not that of a voter")]);
    const report = await followAdvice(commands, { cwd: folder });

    for (const program of [bin, ourBin]) {
      const dataDir = path.join(folder, program === bin ? "forced" : "forced-ours");
      fs.cpSync(learner.dataDir, dataDir, { recursive: true });
      await using forced = await Member.launch({ bin: program, dataDir, flags: ["--force-new-cluster"] });
      if (program === bin) await until("etcd panics", () => forced.log.includes("removed all voters"));
      else await write(forced.endpoint);
    }

    await followAdvice(report, { cwd: folder, only: /snapshot restore/ });
    await cluster.restart(learner);
    await write(learner.endpoint);
    expect(await ctl(learner.endpoint, "get", "account")).toContain("1000");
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
