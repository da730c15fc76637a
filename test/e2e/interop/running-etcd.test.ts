/** Offline commands beside a running original etcd, from places where its locks are hard to see. */
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { lockForWriting } from "../../../packages/server/src/storage/data-dir/database-lock.ts";
import { systemFiles } from "../../../packages/server/src/storage/file-system.ts";
import { defragDataDir } from "../../../packages/server/src/storage/offline/defrag.ts";
import { Member, must, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";

const NAMESPACES = ["--map-root-user", "--mount", "--pid", "--fork", "--mount-proc"];
const hasNamespaces = spawnSync("unshare", [...NAMESPACES, "true"]).status === 0;
const NO_PROC = "mount -t tmpfs none /proc";
const NO_FLOCK = 'mount --bind /dev/null "$(command -v flock)"';

/** A Node that looks for its shared libraries beside itself needs /proc to find that place. */
const needsProc = spawnSync("unshare", [...NAMESPACES, "sh", "-c", `${NO_PROC} && exec node --version`]).status !== 0;
const NEEDS_PROC = "this Node does not start without /proc";

it.for([
  ["our server", ourBin, "db.lmdb"],
  ["etcd", realBin, "db"],
])("the database file of %s is refused while it runs, also through a link", async ([, bin, name], { skip }) => {
  if (!bin) return skip();
  using folder = temporaryFolder("running-file");
  const at = (file: string) => path.join(folder.path, file);
  await using member = await Member.start({ bin, dataDir: at("data") });
  const file = at(`data/member/snap/${name}`);
  fs.symlinkSync(file, at("link"));
  for (const args of [
    ["snapshot", "status", file],
    ["snapshot", "restore", file, "--skip-hash-check", "--data-dir", at("never")],
    ["verify", file],
    ["hashkv", at("link")],
  ]) {
    const stderr = expect.stringMatching(/^Error: .* is (?:locked|in use) by another process/);
    expect(await run("etcdutl", args), args.join(" ")).toMatchObject({ code: 1, stdout: "", stderr });
  }
  expect(fs.existsSync(at("never"))).toBe(false);
  await member.stop();
  expect(await run("etcdutl", ["hashkv", file])).toMatchObject({ code: 0 });
});

describe.skipIf(!realBin)("the files of an original etcd", () => {
  let folder: ReturnType<typeof temporaryFolder>;
  let member: Member;
  const database = () => path.join(member.dataDir, "member/snap/db");
  const inContainer = (setUp: string, ...args: string[]) =>
    spawnSync(
      "unshare",
      [
        ...NAMESPACES,
        "sh",
        "-c",
        `${setUp} && exec "$@"`,
        "-",
        `${ourBin}/etcdutl`,
        ...args,
        "--data-dir",
        member.dataDir,
      ],
      { encoding: "utf8" },
    );

  beforeAll(async () => {
    folder = temporaryFolder("running-etcd");
    // With the log elsewhere, a container sees none of the locks in /proc/locks.
    const flags = [`--wal-dir=${folder.path}/wal`];
    member = await Member.start({ bin: String(realBin), dataDir: path.join(folder.path, "data"), flags });
  });

  afterAll(async () => {
    await member?.kill();
    folder[Symbol.dispose]();
  });

  it.skipIf(!hasNamespaces).for<[string, string, RegExp]>([
    ["in a container", "true", /is locked by another process/],
    ["without /proc", NO_PROC, /is locked by another process/],
    ["in a container without flock", NO_FLOCK, /cannot tell .* install flock/],
    ["without /proc and flock", `${NO_FLOCK} && ${NO_PROC}`, /cannot tell .* mount \/proc/],
  ])("stay untouched %s while it runs", ([, setUp, reason], { skip }) => {
    skip(needsProc && setUp.includes(NO_PROC), NEEDS_PROC);
    const before = fs.statSync(database()).ino;
    for (const args of [["defrag"], ["migrate", "--to=lmdb"]]) {
      expect(inContainer(setUp, ...args)).toMatchObject({ status: 1, stderr: expect.stringMatching(reason) });
    }
    expect(fs.statSync(database()).ino).toBe(before);
  });

  it.skipIf(!hasNamespaces)("are defragmented without /proc once it has stopped", async ({ skip }) => {
    skip(needsProc, NEEDS_PROC);
    await member.stop();
    expect(inContainer(NO_PROC, "defrag").status).toBe(0);
  });

  it.for(["is seen", "is not seen"])("stay whole if an etcd that %s starts during the job", async (kind) => {
    await member.stop();
    const flags = [`--wal-dir=${folder.path}/wal`];
    const start = () => Member.start({ bin: String(realBin), dataDir: member.dataDir, flags });
    const ctl = (...words: string[]) => must("etcdctl", ["--endpoints", member.endpoint, ...words]);
    const replacement = `${database()}.new`;
    fs.copyFileSync(database(), replacement);
    const lock = await lockForWriting({ memberDir: `${member.dataDir}/member`, walDir: `${folder.path}/wal` });
    expect(spawnSync("flock", ["-n", "-x", database(), "true"]).status).toBe(1);
    if (kind === "is not seen") {
      // The job does not look for waiters in its own process.
      const descriptor = fs.openSync(database(), "r+");
      onTestFinished(() => fs.closeSync(descriptor));
      await lock.replaceDatabase(replacement, database(), systemFiles);
      await lock.release();
      expect(fs.readFileSync(descriptor).subarray(0, 8192).some(Boolean)).toBe(false);
      member = await start();
      return;
    }
    const { ino } = fs.statSync(database());
    const starting = start();
    const openers = () => spawnSync("find", ["/proc", "-maxdepth", "3", "-lname", database()]).stdout.toString();
    await expect.poll(() => openers().trim().split("\n").length, { timeout: 60_000 }).toBeGreaterThan(1);
    await lock.replaceDatabase(replacement, database(), systemFiles);
    await lock.release();
    member = await starting;
    await ctl("put", "after", "the job");
    await member.stop();
    expect(fs.statSync(database()).ino).toBe(ino);
    expect(await must("etcdutl", ["get", database(), "after"])).toContain("the job");
  });

  it("are locked for the whole defragmentation", async () => {
    await member.stop();
    const attempts: (number | null)[] = [];
    const info = () => void attempts.push(spawnSync("flock", ["-n", "-x", database(), "true"]).status);
    const logger = { debug() {}, info, warn() {}, error() {}, isDebugEnabled: false };
    await defragDataDir({ dataDir: member.dataDir, logger });
    expect(attempts).toEqual([1, 1]);
  });
});
