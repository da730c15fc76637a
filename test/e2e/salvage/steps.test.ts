/** Runs the commands that `salvage`, `inspect` and `verify` print, for the files that people bring. */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { salvage } from "@etcd-ts/server/salvage";
import { expect, it } from "vitest";
import { followAdvice, runInstalled, serves } from "../harness/advice.ts";
import { allocateMembers, ctl, launchAt, type MemberConfig } from "../harness/cluster.ts";
import { type Member, must, ourBin, realBin, temporaryFolder, until } from "../harness/processes.ts";
import { recordOffsets } from "./aged-member.ts";

const bin = realBin ?? ourBin;
const DATABASE = realBin ? "snap/db" : "snap/db.lmdb";
const FLAGS = ["--snapshot-count=5", "--heartbeat-interval=50", "--election-timeout=500"];

async function start(config: MemberConfig, all = [config], ...flags: string[]): Promise<Member> {
  const member = await launchAt(config, all, [...FLAGS, ...flags]);
  await member.ready();
  return member;
}

const damage = ({ dataDir }: MemberConfig): void =>
  fs.writeFileSync(path.join(dataDir, "member", DATABASE), Buffer.alloc(8192), { flag: "r+" });

const printed = async (cwd: string, ...args: string[]): Promise<string> =>
  (await runInstalled("etcdutl", args, { cwd })).stdout;

it("the only member comes back beside other files, and goes back to the folder that a restore has kept", async () => {
  using folder = temporaryFolder("steps");
  const cwd = folder.path;
  const [config] = (await allocateMembers(cwd, [bin])) as [MemberConfig];
  const { dataDir } = config;
  const walDir = path.join(dataDir, "log");
  const expectValue = async (value: string): Promise<void> => {
    await using member = await start(config, [config], `--wal-dir=${walDir}`);
    expect(await ctl(member, "get", "key", "--print-value-only")).toBe(value);
    await ctl(member, "put", "key", value ? "later" : "first");
  };
  const check = () => expectValue("first\n");
  await expectValue("");
  fs.writeFileSync(path.join(dataDir, "name"), "of k3s");
  damage(config);
  const report = await followAdvice(await printed(cwd, "verify", dataDir, "--wal-dir", walDir), {
    cwd,
    only: /--output/,
  });
  const kept = /The old data is in (.*)\./.exec(await followAdvice(report, { cwd, check }))?.[1] as string;
  await followAdvice(await printed(cwd, "salvage", kept, "--output=back.db"), {
    cwd,
    values: { WAL_DIR: walDir },
    check,
  });
  expect(fs.readFileSync(path.join(dataDir, "name"), "utf8")).toBe("of k3s");
});

it("the log is read wherever the files of a member have been put", async () => {
  using folder = temporaryFolder("steps");
  const cwd = folder.path;
  const [config] = (await allocateMembers(cwd, [bin])) as [MemberConfig];
  await using member = await start(config);
  await ctl(member, "snapshot", "save", `${cwd}/old.db`);
  await ctl(member, "put", "key", "value");
  await member.kill();
  const renamed = path.join(config.dataDir, "member.bak");
  const script = `mv "$1/member" "$2"; rm -f "$2"/snap/db* "$2"/wal/*.tmp; truncate -s 65536 "$2"/wal/*.wal
    head -c -32 old.db > "$2/snap/db"; mkdir copy flat; cp -r "$2/snap" "$2/wal" copy; cp copy/snap/db copy/wal/* flat
    cp flat/db copy/snap/db.broken; tar -czf copy.tgz --exclude db.broken copy; tar -cf flat.tar flat`;
  execFileSync("sh", ["-ec", script, "sh", config.dataDir, renamed], { cwd });
  const inPlace = [config.dataDir, renamed, `${renamed}/snap`, `${renamed}/snap/db`];
  for (const source of [...inPlace, "copy", "copy/snap/db.broken", "flat", "flat/db"]) {
    const files = { dataDir: inPlace.includes(source) ? config.dataDir : undefined };
    expect(await salvage({ source: path.resolve(cwd, source) }), source).toMatchObject({ doubts: [], keys: 1, files });
  }
  expect(await salvage({ source: `${cwd}/old.db`, walDir: `${cwd}/flat` })).toMatchObject({ doubts: [], keys: 1 });
  expect((await salvage({ source: `${cwd}/copy` })).files?.otherSources).toEqual([`${cwd}/copy/snap/db.broken`]);
  for (const archive of ["copy.tgz", "flat.tar"])
    expect(await must("etcdutl", ["salvage", archive, "--dry-run"], { cwd })).toContain("1 key at revision 2");
  await followAdvice(await printed(cwd, "salvage", renamed, `--output=${renamed}.db`), { cwd });
  await using restored = await start(config);
  expect(await ctl(restored, "get", "key")).toBe("key\nvalue\n");
});

it("a damaged member is replaced while it has peers, and salvaged if it is ahead of the intact one", async () => {
  using folder = temporaryFolder("steps");
  const cwd = folder.path;
  const all = (await allocateMembers(cwd, [bin, bin, bin])) as [MemberConfig, MemberConfig, MemberConfig];
  const [a, , c] = all;
  const members = await Promise.all(all.map((config) => start(config, all)));
  await using first = members[0] as Member;
  await using second = members[1] as Member;
  await using third = members[2] as Member;
  await serves(third);
  await third.stop();
  damage(c);
  const env = { ETCDCTL_ENDPOINTS: third.endpoint };
  const { stdout } = await runInstalled("etcdutl", ["salvage", c.dataDir, "--dry-run"], { env });
  await followAdvice(stdout, { only: /member replace/, values: { replace: "replace --dry-run" }, env });
  await followAdvice(await printed(cwd, "salvage", c.dataDir, "--dry-run"), { only: /member replace/ });
  fs.rmSync(c.dataDir, { recursive: true });
  await using replaced = await start(c, all, "--initial-cluster-state=existing");
  await serves(replaced);
  await replaced.stop();

  await serves(first);
  await until("the others take a write", () => ctl(first, "put", "late", "write"));
  await second.kill();
  await first.kill();
  // The record that commits the last write has not reached the disk.
  const segment = path.join(a.dataDir, `member/wal/${"0".repeat(16)}-${"0".repeat(16)}.wal`);
  const log = fs.readFileSync(segment);
  fs.truncateSync(
    segment,
    recordOffsets(log).find((at) => at > log.lastIndexOf("late")),
  );
  fs.rmSync(path.join(a.dataDir, "member", "snap"), { recursive: true });
  const values = { OTHER_DIR: c.dataDir };
  const inspected = await followAdvice(await printed(cwd, "salvage", a.dataDir, "--dry-run"), {
    only: /inspect/,
    values,
  });
  const report = await followAdvice(inspected, { cwd, only: /salvage /, exitCodes: [20] });
  expect(report).toContain("No loss was found");
  await followAdvice(report, { cwd, only: /snapshot restore/ });
  await using alone = await start(a, all);
  expect(await ctl(alone, "get", "late")).toBe("late\nwrite\n");
});

it.skipIf(!realBin)("a result without the member's keys of the v2 API is not complete", async () => {
  using folder = temporaryFolder("steps");
  const [config] = (await allocateMembers(folder.path, [bin])) as [MemberConfig];
  await using member = await start(config, [config], "--enable-v2");
  for (const key of "abcd") await fetch(`${member.clientUrl}/v2/keys/${key}?value=1`, { method: "PUT" });
  await member.kill();
  expect(await salvage({ source: config.dataDir })).toMatchObject({ isComplete: false, v2Keys: 4 });
  const { stderr } = await runInstalled("etcdutl", ["salvage", config.dataDir, "--dry-run"]);
  expect(stderr).toContain("--force-new-cluster");
  await using forced = await start(config, [config], "--enable-v2", "--force-new-cluster");
  expect((await fetch(`${forced.clientUrl}/v2/keys/a`)).status).toBe(200);
});
