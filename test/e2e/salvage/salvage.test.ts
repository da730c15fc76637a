/** `etcdutl salvage`, and what `verify` and the reading commands say about the same damage. */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { deflateRawSync, gzipSync } from "node:zlib";
import { connect } from "@etcd-ts/client";
import { KeyValue } from "@etcd-ts/client/wire";
import { revisionKey } from "@etcd-ts/server/storage";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { allocateMembers, ctl, launchAt, type MemberConfig, tryCtl } from "../harness/cluster.ts";
import { type Member, must, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";
import { recordOffsets } from "./aged-member.ts";
import { rootOfKeys } from "./damages.ts";
import { readSnapshot } from "./snapshot-state.ts";

const PAGE_BYTES = 4096;
const SECTOR_BYTES = 512;
const ROOT = "--user=root:secret";
const bin34 = process.env["ETCD_REAL_34_BIN"];

async function start(config: MemberConfig, flags: readonly string[] = []): Promise<Member> {
  const member = await launchAt(config, [config], flags);
  await member.ready();
  return member;
}

const databaseOf = (dataDir: string): string =>
  ["db.lmdb", "db"].map((name) => path.join(dataDir, "member", "snap", name)).find(fs.existsSync) as string;

function edit(file: string, change: (bytes: Buffer) => unknown): void {
  const bytes = fs.readFileSync(file);
  change(bytes);
  fs.writeFileSync(file, bytes);
}

function zeroPagesWith(bytes: Buffer, text: string): void {
  expect(bytes.includes(text)).toBe(true);
  for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text)) {
    bytes.fill(0, at - (at % PAGE_BYTES), at - (at % PAGE_BYTES) + PAGE_BYTES);
  }
}

/** For each copy of a text, overwrites the sector with the byte that is `bytesAfter` its start. */
function fillSectorAt(bytes: Buffer, text: string, bytesAfter: number, byte: number): void {
  expect(bytes.includes(text)).toBe(true);
  for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at + 1)) {
    const sector = Math.floor((at + bytesAfter) / SECTOR_BYTES) * SECTOR_BYTES;
    // A copy in a free page may go on in a page that is in use again.
    if (bytes[sector] === bytes[at + text.length]) bytes.fill(byte, sector, sector + SECTOR_BYTES);
  }
}

/** Erases the entry with a text and all records up to the entry with another, which then has no verifiable checksum. */
function eraseEntries(segment: Buffer, from: string, to: string): void {
  const offsets = recordOffsets(segment);
  const startOf = (text: string) => offsets.findLast((at) => at < segment.indexOf(text));
  segment.fill(0, startOf(from), startOf(to));
}

async function salvage(...args: string[]) {
  const { code, stdout, stderr } = await runInstalled("etcdutl", ["salvage", ...args, "-w", "json"]);
  expect(stderr).toBe("");
  return { code, ...JSON.parse(stdout) };
}

it.for([
  ["etcd 3.5", realBin],
  ["etcd 3.4", bin34],
  ["etcd-ts", ourBin],
] as const)(
  "the printed commands bring back the keys, users and leases of %s from an old database",
  async ([, bin], { skip }) => {
    if (bin === undefined) return skip();
    using folder = temporaryFolder("salvage");
    const [config] = (await allocateMembers(folder.path, [bin])) as [MemberConfig];
    const flags = ["--snapshot-count=5", "--bcrypt-cost=4"];
    await using first = await start(config, flags);
    await ctl(first, "put", "/old", "1");
    await first.stop();
    const old = fs.readFileSync(databaseOf(config.dataDir));
    await using second = await start(config, flags);
    for (const words of ["user add root:secret", "user grant-role root root", "user add app:pw", "role add app"]) {
      if (words.includes("grant")) await ctl(second, "role", "add", "root");
      await ctl(second, ...words.split(" "));
    }
    await ctl(second, "role", "grant-permission", "app", "readwrite", "/app/", "--prefix");
    await ctl(second, "user", "grant-role", "app", "app");
    await ctl(second, "auth", "enable");
    const lease = /lease (\w+)/.exec(await ctl(second, ROOT, "lease", "grant", "3000"))?.[1] as string;
    await ctl(second, "--user=app:pw", "put", "/app/a", "2", `--lease=${lease}`);
    expect((await tryCtl(second, "--user=app:pw", "put", "/old", "refused")).code).toBe(1);
    await second.stop();
    const intact = await salvage(config.dataDir, "--dry-run");
    expect(intact).toMatchObject({ code: 0, damage: [], keys: 2 });
    fs.writeFileSync(databaseOf(config.dataDir), old);

    const exported = await run("etcdutl", ["export", config.dataDir]);
    expect(exported.stderr).toMatch(
      bin === bin34 ? /the WAL is newer/ : /may not start on this database, but `etcdutl salvage`/,
    );
    const verified = await run("etcdutl", ["verify", config.dataDir]);
    expect([verified.code, verified.stdout]).toEqual([10, expect.stringContaining("all 2 keys can be salvaged")]);
    expect(verified.stdout).not.toContain("member replace");

    const report = await salvage(config.dataDir, "--output", path.join(folder.path, "out.db"));
    expect(report).toMatchObject({ code: 0, verdict: "complete", keys: 2, leases: 1, users: 2, roles: 2, auth: "on" });
    expect(report.members).toMatchObject([{ name: config.name, peerUrls: [config.peerUrl] }]);
    const restoringBin = realBin ?? ourBin;
    await must("etcdutl", ["snapshot", "status", report.output], { bin: restoringBin });
    await followAdvice(
      report.next.flatMap((step: { commands: string[] }) => step.commands),
      {},
    );
    await using third = await start({ ...config, bin: restoringBin });
    expect(await ctl(third, ROOT, "get", "/", "--prefix")).toBe("/app/a\n2\n/old\n1\n");
    expect(await ctl(third, ROOT, "lease", "timetolive", lease, "--keys")).toMatch(/TTL\(3000s\).*\/app\/a/);
    expect((await tryCtl(third, "--user=app:pw", "get", "/old")).stderr).toContain("permission denied");
    expect(
      JSON.parse(await ctl(third, "--user=app:pw", "put", "/app/b", "3", "-w=json")).header.revision,
    ).toBeGreaterThan(1e9);
  },
);

it.skipIf(!realBin)(
  "authentication stays on if its setting is damaged, until the printed command ends it",
  async () => {
    using folder = temporaryFolder("salvage");
    const [config] = (await allocateMembers(folder.path, [realBin ?? ourBin])) as [MemberConfig];
    const [file, output] = ["s.db", "out.db"].map((name) => path.join(folder.path, name)) as [string, string];
    await using first = await start(config, ["--bcrypt-cost=4"]);
    for (const words of ["put k v", "user add root:secret", "auth enable", `${ROOT} snapshot save ${file}`])
      await ctl(first, ...words.split(" "));
    await first.stop();
    edit(file, (bytes) => {
      for (let at = bytes.indexOf("authEnabled"); at >= 0; at = bytes.indexOf("authEnabled"))
        bytes.fill("x", at + 4, at + 11);
    });

    const { stdout } = await runInstalled("etcdutl", ["salvage", file, "--output", output]);
    expect(stdout).toContain("authentication is on, because its setting could not be read");
    await must("etcdutl", ["snapshot", "restore", output, "--data-dir", config.dataDir, "--replace"]);
    await using second = await start(config);
    expect((await tryCtl(second, "get", "k")).stderr).toContain("user name is empty");
    await followAdvice(stdout, {
      only: /auth disable/,
      env: { ETCDCTL_ENDPOINTS: second.endpoint },
      stdin: "secret\n",
    });
    expect(await ctl(second, "get", "k")).toBe("k\nv\n");
  },
);

describe.skipIf(!realBin)("a restored member of etcd", () => {
  let folder: ReturnType<typeof temporaryFolder>;
  let config: MemberConfig;
  let oldDatabase: Buffer;

  function copy(name: string): string {
    const dataDir = path.join(folder.path, name);
    execFileSync("cp", ["-a", config.dataDir, dataDir]);
    return dataDir;
  }

  const segmentOf = (dataDir: string): string =>
    path.join(dataDir, "member/wal", `${"0".repeat(16)}-${"0".repeat(16)}.wal`);

  async function write(name: string): Promise<Member> {
    const member = await start(config);
    await using client = await connect({ endpoints: [member.endpoint] });
    for (let i = 0; i < 30; i++) await client.kv.put(`/${name}/${i}`, `${name}-${i}-`.padEnd(1500, "x"));
    return member;
  }

  beforeAll(async () => {
    folder = temporaryFolder("salvage");
    [config] = (await allocateMembers(folder.path, [realBin as string])) as [MemberConfig];
    const snapshot = path.join(folder.path, "first.db");
    await using first = await write("old");
    await ctl(first, "snapshot", "save", snapshot);
    await first.kill();
    fs.rmSync(config.dataDir, { recursive: true });
    const { name, peerUrl, dataDir } = config;
    const cluster = [
      "--name",
      name,
      "--initial-cluster",
      `${name}=${peerUrl}`,
      "--initial-advertise-peer-urls",
      peerUrl,
    ];
    await must("etcdutl", ["snapshot", "restore", snapshot, "--data-dir", dataDir, ...cluster]);
    oldDatabase = fs.readFileSync(databaseOf(dataDir));
    await using second = await write("new");
    await ctl(second, "put", "/new/5", "again-5-".padEnd(1500, "x"));
    await ctl(second, "put", "/new/6", "again-6-".padEnd(1500, "x"));
    await second.stop();
  });

  afterAll(() => folder?.[Symbol.dispose]());

  it("is not complete after etcd has made a new database from its log", async () => {
    const dataDir = copy("emptied");
    fs.rmSync(path.join(dataDir, "member", "snap"), { recursive: true });
    await (await start({ ...config, dataDir })).stop();
    const doubts = [expect.stringContaining("lacks the restored keys")];
    expect(await salvage(dataDir, "--dry-run")).toMatchObject({ code: 20, keys: 30, doubts });
  });

  it("is not complete with a changed snapshot in place of its database", async () => {
    const dataDir = copy("with-snapshot");
    await must("etcdutl", ["snapshot", "save", `${dataDir}.db`, "--data-dir", dataDir]);
    edit(`${dataDir}.db`, (bytes) => bytes.write("bad", bytes.indexOf("old-7-")));
    fs.rmSync(databaseOf(dataDir));
    const { code, doubts } = await salvage(`${dataDir}.db`, `--wal-dir=${dataDir}/member/wal`, "--dry-run");
    expect([code, doubts]).toEqual([20, expect.arrayContaining([expect.stringContaining("sha256")])]);
  });

  it("is clean for verify after a last put that it has refused", async () => {
    const dataDir = copy("refused");
    await using member = await start({ ...config, dataDir });
    expect((await tryCtl(member, "put", "/k", "v", "--lease=1234")).code).toBe(1);
    await ctl(member, "lease", "grant", "1000");
    await member.stop();
    expect(await must("etcdutl", ["verify", dataDir])).not.toContain("lacks");
  });

  it("has its old keys after etcd has started and written on a stale root, which verify and inspect find", async () => {
    const dataDir = copy("stale-root");
    await using before = await start({ ...config, dataDir }, ["--backend-batch-interval=1h"]);
    await ctl(before, "compaction", "63", "--physical");
    await ctl(before, "put", "/new/7", "last");
    await ctl(before, "snapshot", "save", `${dataDir}.committed`);
    await before.kill();
    const intact = fs.readFileSync(databaseOf(dataDir));
    const root = rootOfKeys(intact) * PAGE_BYTES;
    // The root loses its first child, and then all but its second. Each element has the distance to its key.
    for (const count of [intact.readUInt16LE(root + 10) - 1, 1]) {
      edit(databaseOf(dataDir), (bytes) => {
        bytes.writeUInt16LE(count, root + 10);
        intact.copy(bytes, root + 16, root + 32, root + 32 + 16 * count);
        for (let at = root + 16; at <= root + 16 * count; at += 16)
          bytes.writeUInt32LE(bytes.readUInt32LE(at) + 16, at);
      });
      expect((await run("etcdutl", ["verify", dataDir])).stdout).toMatch(
        /content of an earlier time.* 60 keys can be/s,
      );
    }
    expect((await run("etcdutl", ["inspect", dataDir])).stdout).toContain("Directory 1 is damaged");
    await using after = await start({ ...config, dataDir });
    await ctl(after, "put", "/new/8", "after the start");
    await after.stop();
    // Each commit of etcd has overwritten a few of the pages that it took for free.
    const { code, keys } = await salvage(dataDir, "--dry-run");
    expect([code, keys > 40]).toEqual([20, true]);
  });

  it("has a write whose row was lost, and whose revision etcd has used again", async () => {
    const dataDir = copy("reused");
    await using before = await start({ ...config, dataDir }, ["--backend-batch-interval=1h"]);
    await ctl(before, "put", "/new/6", "lost-6-");
    await ctl(before, "put", "/new/6-deleted", "revived");
    await ctl(before, "del", "/new/6-deleted");
    await before.stop();
    edit(databaseOf(dataDir), (bytes) => {
      const root = rootOfKeys(bytes) * PAGE_BYTES;
      const lastLeaf = bytes.readUInt32LE(root + 16 * bytes.readUInt16LE(root + 10) + 8) * PAGE_BYTES;
      bytes.writeUInt16LE(bytes.readUInt16LE(lastLeaf + 10) - 3, lastLeaf + 10);
    });
    await using member = await start({ ...config, dataDir });
    await ctl(member, "put", "/new/9", "after the start");
    await member.stop();
    await salvage(dataDir, "--output", `${dataDir}.db`);
    expect(await must("etcdutl", ["get", `${dataDir}.db`, "/new/6", "--prefix"])).toBe("/new/6\nlost-6-\n");
  });

  it("is complete if its only write repeats an old value, and free pages have deleted keys", async () => {
    const dataDir = copy("repeated");
    await using before = await start({ ...config, dataDir });
    await ctl(before, "del", "/old/", "--prefix");
    await ctl(before, "compaction", "64", "--physical");
    await ctl(before, "put", "/last", "write");
    await ctl(before, "compaction", "65", "--physical");
    await ctl(before, "snapshot", "save", `${dataDir}.db`);
    await before.kill();
    fs.rmSync(dataDir, { recursive: true });
    await must("etcdutl", ["snapshot", "restore", `${dataDir}.db`, "--data-dir", dataDir], { bin: config.bin });
    await using member = await start({ ...config, dataDir }, ["--backend-batch-interval=1h"]);
    await ctl(member, "put", "/last", "write");
    await member.kill();
    expect(await salvage(dataDir, "--dry-run")).toMatchObject({ code: 0, keys: 31 });
  });

  it("has a changed value reported, and replaced from the log", async () => {
    const dataDir = copy("changed");
    edit(databaseOf(dataDir), (bytes) => {
      for (let at = bytes.indexOf("new-7-"); at >= 0; at = bytes.indexOf("new-7-")) bytes.write("bad", at);
    });
    const output = path.join(folder.path, "changed.db");
    const damage = [expect.stringContaining("a value looks damaged")];
    expect(await salvage(dataDir, "--output", output)).toMatchObject({ code: 0, keys: 60, damage });
    expect(await must("etcdutl", ["get", output, "/new/7"])).toContain("new-7-");
  });

  it("has the previous value of a key whose last write is torn in both files, and the key named", async () => {
    const dataDir = copy("torn");
    edit(databaseOf(dataDir), (bytes) => fillSectorAt(bytes, "again-5-", 700, 0));
    edit(segmentOf(dataDir), (bytes) => eraseEntries(bytes, "again-5-", "again-6-"));
    const output = path.join(folder.path, "torn.db");
    const doubtfulKeys = expect.arrayContaining([{ key: "/new/5", doubt: "outdated" }]);
    expect(await salvage(dataDir, "--output", output)).toMatchObject({ code: 20, keys: 60, doubtfulKeys });
    expect(await must("etcdutl", ["get", output, "/new/5"])).toBe(`/new/5\n${"new-5-".padEnd(1500, "x")}\n`);
  });

  it("has the writes between an old tree and a later row taken from a damaged log", async () => {
    const dataDir = copy("between");
    const [key, value] = [Buffer.from("/new/6"), Buffer.from("again-6-".padEnd(1500, "x"))];
    const stored = KeyValue.encode({ key, value, createRevision: 38, modRevision: 63, version: 2, lease: 0n });
    const rowAlone = Buffer.concat([revisionKey(63, 0), stored], PAGE_BYTES);
    fs.writeFileSync(databaseOf(dataDir), Buffer.concat([oldDatabase, rowAlone]).fill(0, 0, 2 * PAGE_BYTES));
    edit(segmentOf(dataDir), (bytes) => eraseEntries(bytes, "new-20-", "new-21-"));
    const output = path.join(folder.path, "between.db");
    expect(await salvage(dataDir, "--output", output)).toMatchObject({ code: 20, keys: 59, revision: 63 });
    expect(readSnapshot(output).pairs.has("/new/20")).toBe(false);
  });

  it("is not told by verify to start on a hole in its log, as if that were a torn end", async () => {
    const dataDir = copy("hole");
    fs.writeFileSync(databaseOf(dataDir), oldDatabase);
    edit(segmentOf(dataDir), (bytes) => {
      const sector = Math.ceil(bytes.indexOf("new-10-") / 512) * 512;
      bytes.fill(0, sector, sector + 512);
    });
    const { code, stdout } = await run("etcdutl", ["verify", dataDir]);
    expect([code, stdout]).toEqual([20, expect.stringContaining("Do not start the member")]);
    expect(stdout).toContain("59 keys can be salvaged");
    await (await start({ ...config, dataDir })).stop();
    const doubts = expect.arrayContaining([expect.stringContaining(".wal.broken has writes that etcd has cut off")]);
    expect(await salvage(dataDir, "--dry-run")).toMatchObject({ code: 20, doubts });
    const afterStart = await run("etcdutl", ["verify", dataDir]);
    expect([afterStart.code, afterStart.stdout]).toEqual([
      20,
      expect.stringMatching(/^lost: .*\.wal\.broken: it has committed entries/),
    ]);
  });

  it("is not complete after etcd has begun a new log beside its database", async () => {
    const dataDir = copy("new-log");
    fs.rmSync(path.join(dataDir, "member", "wal"), { recursive: true });
    await (await start({ ...config, dataDir })).stop();
    expect(await salvage(dataDir, "--dry-run")).toMatchObject({ code: 20, keys: 60 });
  });

  it("has its keys printed, with exit code 1, if a damaged record hides the later writes", async () => {
    const dataDir = copy("record");
    fs.writeFileSync(databaseOf(dataDir), oldDatabase);
    edit(segmentOf(dataDir), (bytes) => bytes.write("bad", bytes.indexOf("new-10-")));
    const { code, stdout, stderr } = await run("etcdutl", ["get", dataDir, "/old/1"]);
    expect([code, stdout, stderr]).toEqual([
      1,
      expect.stringContaining("old-1-"),
      expect.stringContaining("is damaged"),
    ]);
  });

  it("has its keys printed past a damaged page, although its log is newer", async () => {
    const dataDir = copy("behind");
    fs.writeFileSync(databaseOf(dataDir), oldDatabase);
    edit(databaseOf(dataDir), (bytes) => zeroPagesWith(bytes, "old-0-"));
    const { code, stdout } = await run("etcdutl", ["get", dataDir, "/new/29"]);
    expect([code, stdout]).toEqual([1, expect.stringContaining("new-29-")]);
  });
});

describe("a damaged snapshot", () => {
  const KEYS = 200;
  const keyOf = (i: number): string => `/registry/pods/shop/p${String(i).padStart(3, "0")}`;
  let folder: ReturnType<typeof temporaryFolder>;
  let member: Member;
  let whole: Buffer;
  const inFolder = (name: string): string => path.join(folder.path, name);

  function damaged(name: string, change: (bytes: Buffer) => unknown): string {
    fs.writeFileSync(inFolder(name), whole);
    edit(inFolder(name), change);
    return inFolder(name);
  }

  beforeAll(async () => {
    folder = temporaryFolder("salvage");
    member = await start((await allocateMembers(folder.path, [ourBin]))[0] as MemberConfig);
    await using client = await connect({ endpoints: [member.endpoint] });
    for (let i = 0; i < KEYS; i++) await client.kv.put(keyOf(i), `value-${i}-`.padEnd(500, "x"));
    await client.kv.put("/registry/secrets/shop/\x1b[2J", `${"y".repeat(9000)}large${"y".repeat(9000)}`);
    await ctl(member, "snapshot", "save", inFolder("whole.db"));
    whole = fs.readFileSync(inFolder("whole.db"));
  });

  afterAll(async () => {
    await member?.kill();
    folder?.[Symbol.dispose]();
  });

  it("with a lost page has exactly the keys of the lost revisions missing", async () => {
    const file = damaged("page.db", (bytes) => zeroPagesWith(bytes, "value-100-"));
    const report = await salvage(file, "--output", inFolder("rest.db"));
    expect(report).toMatchObject({ code: 20, verdict: "doubtful", lostRevisions: [expect.anything()] });
    const [{ from, to }] = report.lostRevisions;
    const kept = Array.from({ length: KEYS }, (_, i) => i).filter((i) => i + 2 < from || i + 2 > to);
    expect(kept.length).toBeGreaterThan(KEYS - 10);
    const names = await must("etcdutl", ["get", inFolder("rest.db"), "/registry/pods/", "--prefix", "--keys-only"]);
    expect(names.split("\n").filter(Boolean)).toEqual(kept.map(keyOf));
    const verified = await run("etcdutl", ["verify", file]);
    expect(verified.stdout).toContain(`the keys of revisions between ${from} and ${to}`);
    expect(verified.stdout).toContain(`revision ${KEYS + 2},`);
  });

  it("with the first sector of a leaf lost has the rows of its other sectors", async () => {
    const file = damaged("sector.db", (bytes) => {
      const leaf = bytes.indexOf("value-100-") - (bytes.indexOf("value-100-") % PAGE_BYTES);
      bytes.fill(0, leaf, leaf + SECTOR_BYTES);
    });
    expect(await salvage(file, "--dry-run")).toMatchObject({ code: 20, keys: KEYS });
  });

  it("without its sha256 has a key named whose value ends in a sector of another write", async () => {
    const file = damaged("end.db", (bytes) => fillSectorAt(bytes, "large", 9004, 0x7a));
    fs.truncateSync(file, whole.length - 32);
    expect(await salvage(file, "--dry-run")).toMatchObject({
      code: 20,
      doubtfulKeys: [{ doubt: "damaged" }],
      loss: expect.stringMatching(/^1 key may be wrong, and no other loss/),
    });
  });

  it("whose root of the keys reaches neither end has the earlier keys too", async () => {
    const file = inFolder("middle.db");
    await ctl(member, "compaction", `${KEYS + 2}`, "--physical");
    await ctl(member, "snapshot", "save", file);
    edit(file, (bytes) => {
      const pages = Array.from({ length: bytes.length / PAGE_BYTES }, (_, i) => bytes.subarray(i * PAGE_BYTES));
      const branch = pages.find((page, i) => page.readUInt32LE(0) === i && page[8] === 1) as Buffer;
      // Drops the first child. Each element has the distance to its key.
      const count = branch.readUInt16LE(10) - 1;
      branch.writeUInt16LE(count, 10);
      branch.copy(branch, 16, 32, 32 + 16 * count);
      for (let at = 16; at <= 16 * count; at += 16) branch.writeUInt32LE(branch.readUInt32LE(at) + 16, at);
      zeroPagesWith(bytes, "/registry/secrets/");
    });
    const output = inFolder("middle-out.db");
    expect(await salvage(file, "--output", output)).toMatchObject({ code: 20, doubtfulKeys: [] });
    expect(readSnapshot(output).pairs.has(keyOf(0))).toBe(true);
  });

  it("is read by the commands that print keys, which then fail, and refused by revert", async () => {
    const file = damaged("read.db", (bytes) => zeroPagesWith(bytes, "value-100-"));
    for (const [program, ...args] of [
      ["etcdutl", "export", file],
      ["etcdutl", "get", file, keyOf(150)],
      ["etcdutl", "ls", file, "/registry/pods/shop/"],
      ["etcdutl", "history", file, keyOf(150)],
      ["etcdctl", "get", keyOf(150), "--from", file],
      ["etcdctl", "export", "--prefix", "/", "--from", file],
    ] as const) {
      const { code, stdout, stderr } = await run(program, args);
      expect([code, stdout], args.join(" ")).toEqual([1, expect.stringContaining("p150")]);
      expect(stderr).toMatch(/Error: .*read\.db is damaged, so keys may be missing or outdated; .*etcdutl salvage/);
    }
    const reverted = await tryCtl(member, "revert", "--prefix", "/", "--from", file, "--yes");
    expect([reverted.code, reverted.stderr]).toEqual([1, expect.stringContaining("is damaged")]);
    expect(await ctl(member, "get", keyOf(100))).toContain("value-100-");
  });

  it("with zeros inside a value has that key named by kind and namespace, and escaped", async () => {
    const file = damaged("value.db", (bytes) => zeroPagesWith(bytes, "large"));
    const { code, stdout } = await run("etcdutl", ["salvage", file, "--dry-run"]);
    expect([code, stdout]).toEqual([20, expect.stringContaining("may be damaged   /registry/secrets/shop/\\x1b[2J\n")]);
    expect(stdout).toMatch(/\n {2}1 {2}secrets in shop\n/);
    expect(stdout).toContain("Keys that are not listed below may be missing or wrong too.");
  });

  it("without any root page says that authentication is off in the result, also from a packed file", async () => {
    const file = damaged("root.db", (bytes) => zeroPagesWith(bytes, "members_removed"));
    fs.writeFileSync(`${file}.gz`, gzipSync(fs.readFileSync(file)));
    expect(await salvage(`${file}.gz`, "--dry-run")).toMatchObject({ code: 20, keys: KEYS + 1, auth: "unknown" });
    expect((await run("etcdutl", ["salvage", file, "--dry-run"])).stdout).toContain(
      "authentication is OFF in the result",
    );
  });

  it("whose root is a leaf of keys is refused by a restore in printable words", async () => {
    const file = damaged("stale.db", (bytes) => {
      const [root, leaf] = [bytes.readUInt32LE(32), Math.floor(bytes.indexOf("value-100-") / PAGE_BYTES)];
      bytes.copy(bytes, root * PAGE_BYTES + 8, leaf * PAGE_BYTES + 8, (leaf + 1) * PAGE_BYTES);
    });
    const restored = await run("etcdutl", [
      "snapshot",
      "restore",
      file,
      "--skip-hash-check",
      "--data-dir",
      inFolder("d"),
    ]);
    expect(restored.stderr).toMatch(/\nError: [ -~]*page \d+: [ -~]* is not a bucket[ -~]*\n$/);
  });

  it("that is cut in half has a report that begins with the unread part, and names no right key", async () => {
    fs.writeFileSync(inFolder("half.db"), whole.subarray(0, whole.length / 2));
    const { stdout } = await run("etcdutl", ["salvage", inFolder("half.db"), "--dry-run"]);
    const [, unread, all] =
      /^The size of the loss is unknown: .* least (\d+) kB of the database's (\d+) kB/.exec(stdout) ?? [];
    expect(Number(unread) / Number(all)).toBeCloseTo(0.5, 1);
    expect(stdout).not.toContain("to check");
  });

  it("is read from a gzip or zip file that is cut off", async () => {
    const zipHeader = Buffer.concat([Buffer.from("504b0304140008000800", "hex")], 30);
    const folderHeader = Buffer.concat([zipHeader.subarray(0, 6)], 30);
    for (const packed of [gzipSync(whole), Buffer.concat([folderHeader, zipHeader, deflateRawSync(whole)])]) {
      fs.writeFileSync(inFolder("cut"), packed.subarray(0, -20));
      expect(await salvage(inFolder("cut"), "--dry-run")).toMatchObject({ code: 20, keys: KEYS + 1 });
    }
  });

  it("is not salvaged over a file, into its source, from a running member, or from something else", async () => {
    fs.writeFileSync(inFolder("text"), "<html>".padEnd(20_000));
    fs.writeFileSync(inFolder("crlf.db"), whole.toString("latin1").replaceAll("\n", "\r\n"), "latin1");
    const before = fs.readdirSync(folder.path);
    for (const [source, output, message] of [
      [inFolder("whole.db"), inFolder("whole.db"), "exists"],
      [member.dataDir, path.join(member.dataDir, "out.db"), "is inside"],
      [member.dataDir, inFolder("out.db"), "in use"],
      [databaseOf(member.dataDir), inFolder("out.db"), "in use"],
      [inFolder("text"), inFolder("out.db"), "HTML page"],
      [inFolder("crlf.db"), inFolder("out.db"), "converted to CRLF"],
      [inFolder("none"), inFolder("out.db"), "no such file"],
      [inFolder("whole.db"), inFolder("none/out.db"), "no such file"],
    ] as const) {
      const { code, stdout, stderr } = await run("etcdutl", ["salvage", source, "--output", output]);
      expect([code, stdout, stderr]).toEqual([1, "", expect.stringContaining(message)]);
    }
    const env = { TMPDIR: inFolder("none") };
    expect((await run("etcdutl", ["salvage", inFolder("whole.db"), "--dry-run"], { env })).stderr).toContain("TMPDIR");
    expect(fs.readdirSync(folder.path)).toEqual(before);
    expect(fs.readFileSync(inFolder("whole.db")).equals(whole)).toBe(true);
  });
});
