/** The offline commands on disks that are unlike ext4, and on a member with a separate WAL. The real etcd judges. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { writeSnapshot } from "../../../packages/etcdutl/src/testing/harness.ts";
import { followAdvice } from "../harness/advice.ts";
import { Member, must, ourBin, realBin, repoRoot, run, temporaryFolder } from "../harness/processes.ts";

const share = (faults: Record<string, string>) => ({
  env: { ...faults, NODE_OPTIONS: `--require="${path.join(repoRoot, "test/e2e/harness/faulty-share.cjs")}"` },
});

describe.skipIf(!realBin)("a stopped etcd member", () => {
  const bin = String(realBin);
  let folder: ReturnType<typeof temporaryFolder>;
  const at = (name: string) => path.join(folder.path, name);
  const ctl = (member: Member, ...words: string[]) =>
    must("etcdctl", [`--endpoints=${member.endpoint}`, ...words], { bin });

  function copy(name: string): string {
    fs.cpSync(at("original"), at(name), { recursive: true });
    return at(name);
  }

  async function servedValue(dataDir: string, server = bin): Promise<string> {
    await using member = await Member.start({ bin: server, dataDir });
    return await ctl(member, "get", "key", "--print-value-only");
  }

  beforeAll(async () => {
    folder = temporaryFolder("last-copy");
    // After a raft snapshot, etcd cannot rebuild its database from the WAL.
    await using member = await Member.start({ bin, dataDir: at("original"), flags: ["--snapshot-count=3"] });
    for (const value of ["a".repeat(50_000), "b", "c", "last"]) await ctl(member, "put", "key", value);
    await member.untilSnapshot();
    await ctl(member, "snapshot", "save", at("s.db"));
    await member.stop();
  });
  afterAll(() => folder[Symbol.dispose]());

  it.each(["the printed command", "a second run", "our server"])(
    "gets its database back from %s after a rename has removed it, and etcd has tried to start",
    async (way) => {
      const dataDir = copy(way);
      const failed = await run("etcdutl", ["defrag", "--data-dir", dataDir], share({ HALF_RENAME: "db" }));
      expect(failed).toMatchObject({ code: 1, stderr: expect.stringContaining("was kept as") });
      await expect(servedValue(dataDir)).rejects.toThrow("failed to recover v3 backend from snapshot");
      const reading = await run("etcdutl", ["get", dataDir, "key"]);
      expect(reading).toMatchObject({ code: 1, stderr: expect.stringContaining("The complete database is") });

      if (way === "the printed command")
        await followAdvice(failed.stderr.match(/(?<=^ {2})mv .*/gm) ?? [], { check: async () => {} });
      if (way === "a second run") await must("etcdutl", ["defrag", "--data-dir", dataDir]);
      expect(await servedValue(dataDir, way === "our server" ? ourBin : bin)).toBe("last\n");
      expect(fs.readdirSync(`${dataDir}/member/snap`)).not.toContain("db.replacement");
    },
  );

  it("is salvaged from the kept file, and can be compared with it", async () => {
    const dataDir = copy("kept");
    const database = `${dataDir}/member/snap/db`;
    fs.copyFileSync(database, `${database}.replacement`);
    await must("etcdutl", ["diff", `${database}.replacement`, dataDir]);

    fs.truncateSync(database);
    const salvage = await run("etcdutl", ["salvage", dataDir, "--output", at("kept.db")]);
    expect([salvage.code, salvage.stdout]).toEqual([0, expect.not.stringContaining("Not read")]);
    await must("etcdutl", ["snapshot", "restore", at("kept.db"), "--data-dir", at("from-kept")], { bin });
    expect(await servedValue(at("from-kept"))).toBe("last\n");
  });

  it("is restored and defragmented on a file system without sockets, but not while etcd runs", async () => {
    const dataDir = copy("no-sockets");
    const options = share({ NO_SOCKETS: "yes" });
    await must("etcdutl", ["snapshot", "restore", at("s.db"), "--data-dir", dataDir, "--replace"], options);
    await must("etcdutl", ["defrag", "--data-dir", dataDir], options);
    expect(fs.readdirSync(`${dataDir}/member`)).toEqual(["snap", "wal"]);

    await using member = await Member.start({ bin, dataDir });
    expect(await ctl(member, "get", "key", "--print-value-only")).toBe("last\n");
    expect((await run("etcdutl", ["defrag", "--data-dir", dataDir], options)).stderr).toContain("locked by another");
  });

  it("is compared with the WAL of --wal-dir, and is not saved without that flag", async () => {
    const [dataDir, wal] = [at("killed"), `--wal-dir=${at("wal")}`];
    const member = await Member.start({ bin, dataDir, flags: [wal, "--backend-batch-interval=10m"] });
    await ctl(member, "put", "old", "x");
    // A snapshot commits the database.
    await ctl(member, "snapshot", "save", at("commit.db"));
    await ctl(member, "put", "last", "acknowledged");
    await member.kill();

    for (const [program, ...words] of [
      ["etcdutl", "snapshot", "save", at("rescue.db"), "--data-dir", dataDir],
      ["etcdutl", "hashkv", dataDir],
      ["etcdutl", "diff", at("s.db"), dataDir],
      ["etcdctl", "get", "old", "--from", dataDir],
    ] as const) {
      const code = words[0] === "snapshot" ? 1 : 0;
      expect(await run(program, words)).toMatchObject({ code, stderr: expect.stringContaining("found no WAL") });
      expect(await run(program, [...words, wal])).toMatchObject({
        code: 1,
        stderr: expect.stringMatching(/is newer.*salvage.*with the same --wal-dir/),
      });
    }

    await must("etcdutl", ["salvage", dataDir, wal, "--output", at("salvaged.db")]);
    await must("etcdutl", ["snapshot", "restore", at("salvaged.db"), "--data-dir", at("salvaged")], { bin });
    await using salvaged = await Member.start({ bin, dataDir: at("salvaged") });
    expect(await ctl(salvaged, "get", "last", "--print-value-only")).toBe("acknowledged\n");

    execFileSync("tar", ["-cf", at("killed.tar"), "-C", dataDir, "member"]);
    const archived = await run("etcdutl", ["snapshot", "save", at("rescue.db"), "--from", at("killed.tar")]);
    expect(archived).toMatchObject({ code: 0, stderr: expect.stringContaining("found no WAL") });

    expect((await run("etcdutl", ["ls", dataDir, `--wal-dir=${folder.path}`])).stderr).toContain("has no WAL files");
    for (const source of [at("s.db"), at("original")]) expect((await run("etcdutl", ["ls", source])).stderr).toBe("");

    // The WAL is in its usual place now, and `snap` is a link to a directory of that name on another disk.
    fs.renameSync(at("wal"), `${dataDir}/member/wal`);
    fs.renameSync(`${dataDir}/member/snap`, at("snap"));
    fs.symlinkSync(at("snap"), `${dataDir}/member/snap`);
    expect(await run("etcdutl", ["ls", dataDir])).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/is newer.*on the data directory writes/),
    });
  });
});

it("an interrupted export leaves no file, and a second one succeeds", async () => {
  using folder = temporaryFolder("export");
  const [snapshot, output] = [`${folder.path}/s.db`, `${folder.path}/keys.jsonl`];
  writeSnapshot(snapshot, 3_000);
  // Sends the signal at the first write, so that it cannot come too late.
  const interrupt = `${folder.path}/interrupt.cjs`;
  fs.writeFileSync(
    interrupt,
    `const fs = require("node:fs"), { writeSync } = fs;
    fs.writeSync = (fd, ...rest) => {
      if (fd > 2) (fs.writeSync = writeSync), process.kill(process.pid, "SIGTERM");
      return writeSync(fd, ...rest);
    };`,
  );
  const words = ["export", snapshot, "--output", output];
  const child = spawn(process.execPath, ["--require", interrupt, path.join(ourBin, "etcdutl"), ...words]);
  expect([(await once(child, "exit"))[0], fs.readdirSync(folder.path)]).toEqual([143, ["interrupt.cjs", "s.db"]]);

  await must("etcdutl", words);
  expect(fs.readFileSync(output, "utf8").match(/\n/g)).toHaveLength(3_000);
  expect(await run("etcdutl", words)).toMatchObject({ code: 1, stderr: `Error: open ${output}: file exists\n` });
});
