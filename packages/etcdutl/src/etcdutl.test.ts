import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { openBolt, summarize } from "@etcd-ts/server/storage";
import { describe, expect, it } from "vitest";
import { progressLine, throttled } from "./progress.ts";
import { run, temporaryFolder, writeChanges, writeSnapshot } from "./testing/harness.ts";

describe("etcdutl", () => {
  it("snapshot status prints every format", async () => {
    const file = path.join(temporaryFolder(), "s.db");
    writeSnapshot(file, 10);
    const bolt = openBolt(file);
    const { hash } = summarize(bolt);
    bolt.close();
    const hex = hash.toString(16);
    expect(await run(["snapshot", "status", file])).toEqual({ code: 0, out: `${hex}, 11, 10, 16 kB\n`, err: "" });
    expect(JSON.parse((await run(["snapshot", "status", file, "-w", "json"])).out)).toEqual({
      hash,
      revision: 11,
      totalKey: 10,
      totalSize: 16384,
    });
    expect((await run(["-w", "fields", "snapshot", "status", file])).out).toBe(
      `"Hash" : ${hash}\n"Revision" : 11\n"Keys" : 10\n"Size" : 16384\n`,
    );
    expect((await run(["snapshot", "status", file, "-wtable"])).out).toContain("|   HASH   | REVISION | TOTAL KEYS |");
    expect(await run(["snapshot", "status", file, "-w", "protobuf"])).toEqual({
      code: 4,
      out: "",
      err: "Error: protobuf not supported as output format\n",
    });
  });

  it("on a terminal, log lines are omitted, hashes are explained and a verdict is coloured", async () => {
    const folder = temporaryFolder();
    const file = path.join(folder, "backup.db");
    writeSnapshot(file, 10);
    const person = (...words: string[]) => run(words, {}, [], true);
    const status = await person("snapshot", "status", file);
    expect(status.err).toMatch(
      /^Current keys in the snapshot: 10\.\nThe first number is the hash of all data in the file:/,
    );
    expect(status.out).toBe((await run(["snapshot", "status", file])).out);
    expect((await person("hashkv", file)).err).toMatch(
      / up to revision 11\.[\s\S]*`etcdctl endpoint hashkv --rev 11`\.\n$/,
    );
    expect((await person("hashkv", file, "-w", "json")).err).toBe("");
    const dataDir = path.join(folder, "restored");
    const restored = await person("snapshot", "restore", file, "--data-dir", dataDir, "--skip-hash-check");
    expect(restored).toEqual({
      code: 0,
      out: "",
      err: expect.stringMatching(/^Restored revision 11 .*\nStart .*\n(?:.* chown .*\n)?.* restart the clients .*\n$/),
    });
    const verified = await person("verify", "--data-dir", dataDir);
    expect(verified.out.endsWith("\n\x1b[32mclean\x1b[39m\n")).toBe(true);
    expect(verified.err.replaceAll("\n", " ")).toMatch(
      /^The values were not checked, .* `etcdutl salvage \S*restored --dry-run` /,
    );
  });

  it("verify of a clean snapshot writes nothing to standard error, which cron would mail", async () => {
    const file = path.join(temporaryFolder(), "s.db");
    writeSnapshot(file, 10);
    expect(await run(["verify", file])).toMatchObject({ code: 0, err: "" });
  });

  it("hashkv prints the hash and revisions", async () => {
    const file = path.join(temporaryFolder(), "s.db");
    writeSnapshot(file, 10);
    const { hash } = JSON.parse((await run(["hashkv", file, "-w", "json"])).out);
    expect(await run(["hashkv", file])).toEqual({ code: 0, out: `${hash}, 11, -1\n`, err: "" });
    expect((await run(["hashkv", file, "--rev", "12"])).err).toBe(
      "Error: mvcc: required revision is a future revision\n",
    );
  });

  it("space separates live keys, history and deletions", async () => {
    const file = path.join(temporaryFolder(), "s.db");
    const value = "x".repeat(100);
    writeChanges(file, [["/a/1", value], ["/a/1", value], ["/a/1", "y"], ["/a/2", "y"], ["/b/1", value], ["/b/1"]]);
    const found = JSON.parse((await run(["space", file, "-w", "json"])).out);
    expect(found).toMatchObject({ revision: 7, keys: 2, tombstones: 1 });
    expect(found.prefixes).toMatchObject([
      { prefix: "", keys: 2, revisions: 6 },
      { prefix: "/a/", keys: 2, revisions: 4 },
      { prefix: "/b/", keys: 0, revisions: 2 },
    ]);
    const [all, a, b] = found.prefixes;
    expect(b.historyBytes).toBe(b.bytes);
    expect([a.bytes + b.bytes, a.historyBytes + b.historyBytes]).toEqual([all.bytes, all.historyBytes]);
    expect(a.historyBytes).toBeGreaterThan(2 * value.length);
    expect(a.bytes - a.historyBytes).toBeLessThan(value.length);
    expect(found.busiestKeys[0]).toMatchObject({ key: "/a/1", revisions: 3 });
    expect((await run(["space", file])).out).toContain("2 keys with 6 revisions, 1 of them deletions\n");
  });

  it("space counts every key of a database that is too large to scan without yielding", {
    tags: ["slow"],
  }, async () => {
    const file = path.join(temporaryFolder(), "s.db");
    writeSnapshot(file, 20_000);
    expect((await run(["space", file])).out).toContain("20000 keys with 20000 revisions");
  });

  it("history takes an empty key only as a prefix", async () => {
    const file = path.join(temporaryFolder(), "s.db");
    writeSnapshot(file, 2);
    const err = "Error: etcdserver: key is not provided; for all keys, add --prefix\n";
    expect(await run(["history", file, ""])).toEqual({ code: 1, out: "", err });
    expect((await run(["history", file, "", "--prefix"])).out).toMatch(/key2.*\n.*key3/);
  });

  it("get prints the current values of a snapshot", async () => {
    const file = path.join(temporaryFolder(), "s.db");
    const tab = '{"apiVersion":"example.com/v1","kind":"Tab","metadata":{"name":"a"}}';
    writeChanges(file, [["/a/1", "old"], ["/a/2", "two"], ["/a/gone", "x"], ["/b", tab], ["/a/1", "new"], ["/a/gone"]]);
    expect(await run(["get", file, "/a/1"])).toEqual({ code: 0, out: "/a/1\nnew\n", err: "" });
    expect((await run(["get", file, "--prefix", "/a/"])).out).toBe("/a/1\nnew\n/a/2\ntwo\n");
    expect((await run(["get", file, "--prefix", "/a/", "--keys-only", "-w", "json"])).out).toBe(
      '{"revision":7,"kvs":[{"key":"L2EvMQ==","mod_revision":6},{"key":"L2EvMg==","mod_revision":3}]}\n',
    );
    expect((await run(["get", file, "/b", "-w", "yaml"])).out).toBe(
      "revision: 7\nkvs:\n  - key: /b\n    mod_revision: 5\n    value:\n" +
        "      apiVersion: example.com/v1\n      kind: Tab\n      metadata:\n        name: a\n",
    );
    expect((await run(["get", file, "--prefix", "/", "-w", "yaml", "--print-value-only"])).out).toBe(
      "new\n---\ntwo\n---\napiVersion: example.com/v1\nkind: Tab\nmetadata:\n  name: a\n",
    );
    expect((await run(["get", file, "/b", "-w", "table"])).err).toBe("Error: table not supported as output format\n");
    expect(await run(["get", file, "/a/gone"])).toEqual({
      code: 1,
      out: "",
      err: 'Error: "/a/gone" does not exist at revision 7\n',
    });
  });

  it("diff compares current values and ignores their revisions", async () => {
    const folder = temporaryFolder();
    const [before, after] = [path.join(folder, "1.db"), path.join(folder, "2.db")];
    writeChanges(before, [
      ["/a/same", "1"],
      ["/a/changed", "1"],
      ["/a/removed", "1"],
      ["/b/back", "1"],
    ]);
    writeChanges(after, [
      ["/a/changed", "2"],
      ["/b/back", "9"],
      ["/a/same", "1"],
      ["/b/new", "22"],
      ["/b/gone", "1"],
      ["/b/gone"],
      ["/b/back", "1"],
    ]);
    expect((await run(["diff", before, after, "--keys"])).out).toBe("~ /a/changed\n- /a/removed\n+ /b/new\n");
    const { prefixes } = JSON.parse((await run(["diff", before, after, "-w", "json"])).out);
    expect(prefixes).toEqual([
      { prefix: "", growth: -3, added: 1, changed: 1, removed: 1 },
      { prefix: "/a/", growth: -11, added: 0, changed: 1, removed: 1 },
      { prefix: "/b/", growth: 8, added: 1, changed: 0, removed: 0 },
    ]);
    expect((await run(["diff", before, before, "--keys"])).out).toBe("");
  });

  it("errors have etcd's texts and exit codes", async () => {
    const unknown = 'Error: unknown command "bogus" for "etcdutl"';
    expect(await run(["bogus"])).toEqual({
      code: 1,
      out: "",
      err: `${unknown}\nRun 'etcdutl --help' for usage.\n${unknown}\n`,
    });
    const missing = await run(["defrag"]);
    expect(missing.code).toBe(1);
    expect(missing.err).toMatch(
      /^Error: required flag\(s\) "data-dir" not set\nUsage:\n {2}etcdutl defrag \[flags\]\n/,
    );
    expect(missing.err).toMatch(/\n\nError: required flag\(s\) "data-dir" not set\n$/);
    expect((await run(["snapshot", "status"])).code).toBe(128);
    expect(await run(["snapshot", "status", "/no/such"])).toMatchObject({
      code: 1,
      err: "Error: stat /no/such: no such file or directory\n",
    });
    expect((await run(["snapshot", "bogus"])).code).toBe(0);
    expect(await run(["defrag", "--data-dir", "/no/such"])).toEqual({
      code: 2,
      out: "",
      err:
        "Error: Failed to defragment etcd data[/no/such] " +
        "(open /no/such/member/snap/db: no such file or directory)\n",
    });
    const folder = temporaryFolder();
    const backup = await run(["backup", "--data-dir", path.join(folder, "no"), "--backup-dir", path.join(folder, "b")]);
    expect(backup.code).toBe(1);
    expect(backup.err).toMatch(/\tfatal\t.*\tsaveSnap\(Snapshoter.Load\) failed\t\{"error": "open .*: no such file/);
    expect(await run(["snapshot", "save", "x"])).toEqual({
      code: 128,
      out: "",
      err:
        'Command "save" is deprecated, Use `etcdctl snapshot save` to download snapshot\n' +
        "Error: In order to download snapshot use: `etcdctl snapshot save ...`\n",
    });
  });

  it("restore creates a member that defrag accepts, never overwrites, and logs in zap's console format", async () => {
    const folder = temporaryFolder();
    const file = path.join(folder, "s.db");
    writeSnapshot(file, 500);
    const dataDir = path.join(folder, "data");
    const restored = await run(["snapshot", "restore", file, "--data-dir", dataDir]);
    expect(restored.code).toBe(0);
    expect(restored.out).toBe("");
    expect(restored.err.split("\n").map((line) => line.split("\t").slice(1, 4))).toEqual([
      ["info", "snapshot/v3_snapshot.go:265", "restoring snapshot"],
      ["info", "membership/store.go:141", "Trimming membership information from the backend..."],
      ["info", "membership/cluster.go:421", "added member"],
      ["info", "snapshot/v3_snapshot.go:293", "restored snapshot"],
      [],
    ]);
    expect(restored.err).toContain(`{"path": "${file}", "wal-dir": "${dataDir}/member/wal", "data-dir": "${dataDir}"`);
    expect((await run(["defrag", "--data-dir", dataDir])).code).toBe(0);
    expect((await run(["snapshot", "restore", file, "--data-dir", dataDir])).err).toBe(
      `Error: data-dir "${dataDir}" not empty or could not be read\n`,
    );
    const other = path.join(folder, "other");
    await run(["snapshot", "restore", file, "--data-dir", other], { ETCDUTL_BACKEND: "lmdb" });
    expect(fs.readdirSync(path.join(other, "member", "snap"))).toContain("db.lmdb");
    expect(fs.readdirSync(path.join(dataDir, "member", "snap")).sort()).toEqual([
      "0000000000000001-0000000000000001.snap",
      "db",
    ]);
    expect((await run(["snapshot", "restore", file, "--data-dir", "x", "--backend", "y"])).code).toBe(128);
  });

  it("snapshot and maintenance commands print JSON, and dry runs print their plan", {
    tags: ["slow"],
    timeout: 120_000,
  }, async () => {
    const folder = temporaryFolder();
    const file = path.join(folder, "s.db");
    writeSnapshot(file, 100);
    const dataDir = path.join(folder, "data");
    const json = async (...words: string[]) => {
      const { code, out, err } = await run([...words, "-w", "json"]);
      expect(`${code} ${err}`).toMatch(/^0/);
      return JSON.parse(out);
    };
    const restore = ["snapshot", "restore", file, "--data-dir", dataDir, "--backend", "lmdb"];
    expect(await json(...restore, "--dry-run")).toMatchObject({
      dryRun: true,
      revision: 101,
      memberId: "8e9e05c52164694d",
    });
    expect(fs.existsSync(dataDir)).toBe(false);
    expect((await run([...restore, "--dry-run"])).out).toMatch(/^would restore {2}.*revision 101\n/);
    expect(await json(...restore)).toMatchObject({ backend: "lmdb", clusterId: "cdf818194e3a8c32", revision: 101 });
    const { hash } = await json("snapshot", "status", path.join(dataDir, "member", "snap", "db.lmdb"));
    const verified = await json("verify", "--data-dir", dataDir);
    expect(verified).toMatchObject({ verdict: "clean", findings: [], hash, memberId: "8e9e05c52164694d" });
    expect(await json("defrag", "--data-dir", dataDir, "--dry-run")).toMatchObject({ dryRun: true });
    expect(await json("defrag", "--data-dir", dataDir)).toMatchObject({ backend: "lmdb" });
    const migrate = ["migrate", "--data-dir", dataDir];
    expect(await json(...migrate, "--to", "bbolt", "--dry-run")).toMatchObject({ dryRun: true, isChanged: true });
    const tooLarge = [...migrate, "--to=bbolt", "--quota-backend-bytes=1000", "-w", "json"];
    const planned = await run([...tooLarge, "--dry-run"]);
    const converted = await run(tooLarge);
    const { afterBytes } = JSON.parse(planned.out);
    expect(JSON.parse(converted.out)).toMatchObject({ from: "lmdb", to: "bbolt", hash, afterBytes });
    for (const { err } of [planned, converted]) expect(err).toMatch(/converted database .*more than the\s+quota/s);
    expect(await json(...migrate, "--target-version", "3.6")).toMatchObject({
      from: "3.5",
      to: "3.6",
      isChanged: true,
    });
    expect(await json(...migrate, "--target-version", "3.6")).toMatchObject({ isChanged: false });
    const saved = path.join(folder, "saved.db");
    expect(await json("snapshot", "save", saved, "--data-dir", dataDir)).toMatchObject({ path: saved, revision: 101 });
    expect(await json("hashkv", saved)).toMatchObject({ hashRevision: 101 });
    expect(await json("backup", "--data-dir", dataDir, "--backup-dir", path.join(folder, "b"))).toMatchObject({
      dataDir,
    });
    expect((await run([...migrate, "--to", "lmdb", "--target-version", "3.5"])).code).toBe(128);
    expect((await run(migrate)).err).toBe("Error: either --target-version or --to is required\n");
    expect((await run([...migrate, "--target-version", "3"])).code).toBe(128);
  });

  it("verify names the damage, and its exit code reports the severity", {
    tags: ["slow"],
    timeout: 120_000,
  }, async () => {
    const folder = temporaryFolder();
    const file = path.join(folder, "s.db");
    writeSnapshot(file, 100);
    const dataDir = path.join(folder, "data");
    await run(["snapshot", "restore", file, "--data-dir", dataDir, "--backend", "lmdb"]);
    const database = path.join(dataDir, "member", "snap", "db.lmdb");
    const whole = fs.readFileSync(database);
    const flip = (at: number): void => {
      const bytes = Buffer.from(whole);
      bytes[at] = (bytes[at] as number) ^ 1;
      fs.writeFileSync(database, bytes);
    };
    flip(whole.indexOf(Buffer.alloc(100, 50)) + 3);
    const lost = await run(["verify", "--data-dir", dataDir]);
    expect(lost.code).toBe(20);
    expect(lost.out).toMatch(
      /^lost: .*db\.lmdb: revision 50 of key "key50" is damaged \(page \d+\): its checksum is wrong\n/,
    );
    // Damages a number in the `live` bucket, which is derived from the keys.
    flip(whole.lastIndexOf(Buffer.from("key50")) + 6);
    const repairable = await run(["verify", "--data-dir", dataDir]);
    expect([repairable.code, repairable.out.trim().split("\n").at(-1)]).toEqual([10, "repairable"]);
    expect(repairable.out).toContain('of "live" is damaged: its checksum is wrong');
    expect((await run(["verify", "--data-dir", path.join(folder, "none")])).code).toBe(1);
  });

  it("a progress line shows percentage, sizes, rate and remaining time, at most ten times a second", () => {
    const gigabyte = 1e9;
    expect(progressLine({ what: "restoring", doneBytes: 0.25 * gigabyte, totalBytes: gigabyte }, 500)).toBe(
      "restoring  [=======>                      ]  25%  250 MB of 1.0 GB  500 MB/s  2 s left",
    );
    const lines: string[] = [];
    let now = 1_000;
    const onProgress = throttled(
      (line) => lines.push(line),
      () => now,
    );
    const report = (times: number): void => {
      for (let i = 0; i < times; i++) onProgress({ what: "reading", doneBytes: 1, totalBytes: 2 });
    };
    report(1_000);
    expect(lines).toHaveLength(1);
    now += 100;
    report(1_000);
    expect(lines).toHaveLength(2);
  });

  it("a progress line follows a job that reports only every few megabytes", () => {
    const lines: string[] = [];
    let now = 1_000;
    const onProgress = throttled(
      (line) => lines.push(line),
      () => now,
    );
    for (let doneBytes = 4e6; doneBytes <= 20e6; doneBytes += 4e6, now += 200)
      onProgress({ what: "restoring", doneBytes, totalBytes: 40e6 });
    expect(lines.at(-1)).toContain("50%");
  });

  it("help lists additions to etcdutl 3.5 in separate sections", async () => {
    const { out } = await run(["--help"]);
    expect(out).toContain(
      "\nAvailable Commands:\n  backup      Copy a stopped member into a new cluster of one (legacy)\n",
    );
    expect(out).toContain("\nFurther Commands:\n  diff ");
    expect(out).not.toContain("save");
    expect((await run(["help", "snapshot", "restore"])).out).toBe((await run(["snapshot", "restore", "-h"])).out);
    for (const shell of ["bash", "zsh", "fish", "powershell"]) {
      expect((await run(["completion", shell])).out).toContain(" __complete ");
    }
    expect((await run(["__complete", "snapshot", "re"])).out).toMatch(/^restore\t.*\n:done\n$/);
    expect((await run(["__complete", "snapshot", "status", ""])).out).toBe(":files\n");
  });
});

const bundle = fileURLToPath(new URL("../../../dist/etcdutl.cjs", import.meta.url));

describe.skipIf(!fs.existsSync(bundle))("etcdutl killed at any moment", { tags: ["slow"] }, () => {
  const start = (words: readonly string[]): ChildProcess =>
    spawn(process.execPath, [bundle, ...words], { stdio: "ignore" });

  async function finish(child: ChildProcess): Promise<number | null> {
    const [code] = (await once(child, "exit")) as [number | null];
    return code;
  }

  /** Kills the process once a `.tmp` entry has existed in `folder` for `turns` event-loop turns. */
  async function killWhenBusy(child: ChildProcess, folder: string, turns: number): Promise<void> {
    const exited = once(child, "exit");
    let left = turns;
    while (child.exitCode === null && left > 0) {
      if (fs.existsSync(folder) && fs.readdirSync(folder).some((name) => name.includes(".tmp"))) left--;
      await new Promise((resolve) => setImmediate(resolve));
    }
    child.kill("SIGKILL");
    await exited;
  }

  it("SIGINT removes incomplete output", async () => {
    const folder = temporaryFolder();
    const file = path.join(folder, "s.db");
    writeSnapshot(file, 60_000);
    const dataDir = path.join(folder, "data");
    const child = start(["snapshot", "restore", file, "--data-dir", dataDir]);
    while (child.exitCode === null && !fs.existsSync(path.join(dataDir, "member.tmp", "snap", "db"))) {
      await new Promise((resolve) => setImmediate(resolve));
    }
    child.kill("SIGINT");
    const code = await finish(child);
    // The command may have finished before the signal; then its output must be complete.
    if (code === 130) expect(fs.existsSync(dataDir)).toBe(false);
    else expect([code, fs.readdirSync(dataDir)]).toEqual([0, ["member"]]);
  }, 120_000);

  it("a killed restore or defrag leaves the old or the new state, and succeeds when repeated", async () => {
    const folder = temporaryFolder();
    const file = path.join(folder, "s.db");
    writeSnapshot(file, 30_000);
    const dataDir = path.join(folder, "data");
    const snapDir = path.join(dataDir, "member", "snap");
    const restore = ["snapshot", "restore", file, "--data-dir", dataDir];
    for (const turns of [1, 50, 400, 3_000]) {
      fs.rmSync(dataDir, { recursive: true, force: true });
      await killWhenBusy(start(restore), dataDir, turns);
      if (!fs.existsSync(path.join(dataDir, "member"))) expect(await finish(start(restore))).toBe(0);
      expect(fs.readdirSync(dataDir)).toEqual(["member"]);
      await killWhenBusy(start(["defrag", "--data-dir", dataDir]), snapDir, turns);
      expect(await finish(start(["defrag", "--data-dir", dataDir]))).toBe(0);
      expect(fs.readdirSync(snapDir).filter((name) => name.includes(".tmp"))).toEqual([]);
      // A backup reads the whole database; its row count and hash show that nothing is missing.
      const backupDir = path.join(folder, `backup${turns}`);
      const backup = ["backup", "--data-dir", dataDir, "--backup-dir", backupDir, "--backend", "bbolt"];
      expect(await finish(start(backup))).toBe(0);
      const [original, copy] = [openBolt(file), openBolt(path.join(backupDir, "member", "snap", "db"))];
      expect([...copy.rows("key")].length).toBe(30_000);
      expect(summarize(copy, ["key"])).toEqual(summarize(original, ["key"]));
      original.close();
      copy.close();
    }
  }, 300_000);
});
