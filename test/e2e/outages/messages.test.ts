/** Makes the real etcd print each message in the table of docs/operating/recovery.md. */
import fs from "node:fs";
import { expect, it } from "vitest";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { Authority } from "../harness/certificates.ts";
import { httpGet, Member, realBin, repoRoot, until } from "../harness/processes.ts";
import { hasSmallDisks, SERVICE_ID, smallDisk } from "../harness/small-disk.ts";
import { call, databaseOf, type Machine, overwrite, QUICK, Site, segmentOf } from "./site.ts";

type Three = [Machine, Machine, Machine];
const seen = new Set<string>();

async function logs(member: Member, ...messages: string[]): Promise<void> {
  for (const message of messages) {
    await until(message, () => message.split("...").every((part) => member.log.includes(part))).catch(() =>
      expect.fail(`no "${message}" in ${member.log.slice(-2000)}`),
    );
    seen.add(message);
  }
  await member.kill();
}

async function ofMembership(): Promise<void> {
  await using site = await Site.create();
  const [a, b, c] = site.all as Three;
  const existing = "--initial-cluster-state=existing";
  await logs(await site.launch(c, existing), "cannot fetch cluster info from peer urls");
  // Only a leader that remains remembers what c has had. A member with a long timeout is not elected.
  b.flags = c.flags = ["--election-timeout=20000"];
  a.flags = ["--election-timeout=2000"];
  await site.start();
  await site.write(site.all, "key", 3);
  await site.saveBackup(a);
  await site.kill([c]);
  fs.renameSync(c.dataDir, `${c.dataDir}.old`);
  await logs(await site.launch(c), "has already been bootstrapped");
  await logs(await site.launch(c, existing), "tocommit(...) is out of range");
  await site.restore(c, site.all, "other");
  await logs(await site.launch(c), "cluster ID mismatch");
  await site.remove(c, a);
  site.wipe(c);
  await logs(await site.launch(c, existing), "member count is unequal");
  await logs(await site.launch({ ...c, dataDir: `${c.dataDir}.old` }), "permanently removed from the cluster");
  await logs(await site.launch(c, `--listen-peer-urls=${a.peerUrl}`), "address already in use");
  // An address for documentation, which no machine has.
  await logs(await site.launch(c, "--listen-peer-urls=http://203.0.113.1:2380"), "cannot assign requested address");
  await site.kill([b]);
  await until("the leader is lost", async () => (await httpGet(`${a.url}/health`)).includes("NO LEADER"));
  await logs(a.member as Member, "no leader");
}

async function ofCertificates(isExpired: boolean): Promise<void> {
  await using site = await Site.create(2);
  const [own, other] = [await Authority.create(site.cwd), await Authority.create(site.cwd, "other")];
  const validity = isExpired ? { notBefore: new Date(1e12), notAfter: new Date(1.1e12) } : {};
  const { certFile, keyFile } = await own.issue("peer", "peer", validity);
  site.all = site.all.map((machine) => ({ ...machine, peerUrl: machine.peerUrl.replace("http", "https") }));
  const flags = [
    `--peer-cert-file=${certFile}`,
    `--peer-key-file=${keyFile}`,
    `--peer-trusted-ca-file=${(isExpired ? own : other).caFile}`,
  ];
  for (const machine of site.all) await site.launch(machine, `--listen-peer-urls=${machine.peerUrl}`, ...flags);
  const message = isExpired ? "certificate has expired or is not yet valid" : "certificate signed by unknown authority";
  await logs(site.all[1]?.member as Member, message, "bad certificate", "failed to publish local member");
}

async function ofFiles(): Promise<void> {
  await using site = await Site.create(1);
  const [a] = site.all as Three;
  a.flags = ["--snapshot-count=5", "--quota-backend-bytes=100000"];
  await site.start();
  await site.write([a], "key", 10);
  await a.member?.untilSnapshot();
  const put = () => call(a.url, "kv/put", { key: btoa("k"), value: btoa("v".repeat(100_000)) }).catch(String);
  await until("the quota is reached", async () => String(await put()).includes("database space exceeded"));
  seen.add("database space exceeded");
  await a.member?.stop();
  const intact = fs.readFileSync(databaseOf(a));
  overwrite(databaseOf(a), 8192, intact.length - 8192);
  await logs(await site.launch(a), "go.etcd.io/bbolt");
  overwrite(databaseOf(a), 0, 8192);
  await logs(await site.launch(a), "invalid database");
  fs.rmSync(databaseOf(a));
  await logs(await site.launch(a), "failed to recover v3 backend from snapshot", "snapshot file doesn't exist");
  expect((await runInstalled("etcdutl", ["verify", a.dataDir])).stdout).not.toMatch(/migrate|never had data/);
  fs.writeFileSync(databaseOf(a), intact);
  const log = fs.readFileSync(segmentOf(a)).subarray(0, 2 ** 20);
  overwrite(segmentOf(a), log.indexOf("/key/3/key/3"), 4);
  await logs(await site.launch(a), "walpb: crc mismatch");
  fs.writeFileSync(segmentOf(a), log);
  fs.renameSync(segmentOf(a), segmentOf(a).replace("0000.wal", "ffff.wal"));
  await logs(await site.launch(a), "wal: file not found");
  using disk = await smallDisk(`${site.cwd}/volume`, 1e6, a.bin);
  await logs(await Member.launch({ bin: disk.bin, dataDir: `${site.cwd}/volume/etcd` }), "no space left on device");
}

async function ofAlarm(): Promise<void> {
  await using site = await Site.create(1);
  const [a] = site.all as Three;
  await site.start();
  const { header } = await call(a.url, "maintenance/status");
  await call(a.url, "maintenance/alarm", { action: "ACTIVATE", alarm: "CORRUPT", memberID: header.member_id });
  await expect(call(a.url, "kv/put", { key: btoa("k") })).rejects.toThrow("etcdserver: corrupt cluster");
  seen.add("etcdserver: corrupt cluster");
}

async function ofOwner(): Promise<void> {
  await using site = await Site.create(1);
  const [a] = site.all as Three;
  const user = `--reuid=${SERVICE_ID} --regid=${SERVICE_ID} --clear-groups`;
  fs.writeFileSync(`${site.cwd}/etcd`, `#!/bin/sh\nexec setpriv ${user} ${a.bin}/etcd "$@"\n`, { mode: 0o755 });
  fs.chownSync(site.cwd, SERVICE_ID, SERVICE_ID);
  const options = { ...a, bin: site.cwd, flags: QUICK };
  await (await Member.start(options)).stop();
  expect((await runInstalled("etcdutl", ["verify", a.dataDir])).code).toBe(0);
  fs.chownSync(databaseOf(a), 0, 0);
  await logs(await Member.launch(options), "db: permission denied");
  const verified = await runInstalled("etcdutl", ["verify", a.dataDir]);
  const [chown = ""] = /chown .*/.exec(verified.stdout) ?? [];
  expect(verified.code).toBe(10);
  expect((await runInstalled("etcdutl", ["inspect", a.dataDir])).stdout).toContain(`\n  ${chown}\n  etcd `);
  await followAdvice([chown], { check: async () => (await Member.start(options)).stop() });
  // An etcd that runs as root makes such a database with each defragmentation.
  await using ofRoot = await Member.start({ ...a, flags: QUICK });
  await until("it is defragmented", () => call(a.url, "maintenance/defragment"));
  await until("the log is written later", async () => {
    await site.write([a], "key", 1);
    return fs.statSync(segmentOf(a)).mtimeMs > fs.statSync(databaseOf(a)).birthtimeMs;
  });
  await ofRoot.stop();
  expect([fs.statSync(databaseOf(a)).uid, (await runInstalled("etcdutl", ["verify", a.dataDir])).code]).toEqual([0, 0]);
}

it.skipIf(!realBin || !hasSmallDisks || process.getuid?.() !== 0)(
  "etcd prints each message of recovery.md",
  async () => {
    await Promise.all([ofMembership(), ofCertificates(true), ofCertificates(false), ofFiles(), ofAlarm(), ofOwner()]);
    const page = fs.readFileSync(`${repoRoot}/docs/operating/recovery.md`, "utf8");
    const cells = page.split("## etcd's messages")[1]?.match(/^\| `[^|]*/gm) ?? [];
    // A message has one row for each of its causes.
    const listed = new Set([...cells.join().matchAll(/`(.*?)`/g)].map(([, message]) => message));
    expect([...listed].sort()).toEqual([...seen].sort());
  },
);
