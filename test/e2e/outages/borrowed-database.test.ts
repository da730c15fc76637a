/** The newest member has lost its database, and its log begins with a restore. Another member is intact, but behind. */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { realBin } from "../harness/processes.ts";
import { databaseOf, keysAt, type Machine, Site } from "./site.ts";

describe.skipIf(!realBin)("salvage --database", () => {
  let site: Site;
  let damaged: Machine;
  let other: Machine;
  let intact: Machine;
  const etcdutl = (...words: string[]) => runInstalled("etcdutl", words, { cwd: site.cwd });
  const pack = ({ dataDir }: Machine, name: string) =>
    execFileSync("tar", ["-cf", name, "--exclude=*.tmp", "-C", dataDir, "member"], { cwd: site.cwd });

  async function expectRefusal(source: string, database: string, message: RegExp): Promise<void> {
    const ended = await etcdutl("salvage", source, "--database", database, "--output=refused.db");
    const isWritten = fs.existsSync(`${site.cwd}/refused.db`);
    fs.rmSync(`${site.cwd}/refused.db`, { force: true });
    expect([ended.code, ended.stderr, isWritten]).toEqual([1, expect.stringMatching(message), false]);
  }

  beforeAll(async () => {
    site = await Site.create();
    [damaged, other, intact] = site.all as [Machine, Machine, Machine];
    await site.start();
    await site.write(site.all, "first", 3);
    await site.saveBackup(damaged);
    await site.kill();
    for (const machine of site.all) await site.restore(machine, site.all, "past");
    fs.renameSync(`${site.cwd}/backup.db`, `${site.cwd}/foreign.db`);
    await site.start();
    await site.write(site.all, "second", 3);
    await site.saveBackup(damaged);
    await site.kill([intact]);
    await site.write([damaged, other], "last", 3);
    await site.kill();
    fs.truncateSync(databaseOf(damaged), 8192);
  }, 120_000);
  afterAll(() => site[Symbol.asyncDispose]());

  it("salvage refuses a database that is missing, foreign or in use, or that no log continues", async () => {
    await expectRefusal(damaged.dataDir, "missing.db", /missing.db: no such file/);
    await expectRefusal(damaged.dataDir, intact.dataDir, /is a directory/);
    await expectRefusal(damaged.dataDir, "foreign.db", /may be from another cluster/);
    await expectRefusal("backup.db", databaseOf(intact), /has no WAL that could continue/);
    await using running = await Site.create(1);
    await running.start();
    await expectRefusal(damaged.dataDir, databaseOf(running.all[0] as Machine), /locked by another process/);
  });

  it("salvage continues a snapshot only if its sha256 is right", async () => {
    const { stdout } = await etcdutl("salvage", damaged.dataDir, "--database=backup.db", "--dry-run");
    expect(stdout).toContain("10 keys at revision");
    const text = fs.readFileSync(`${site.cwd}/backup.db`, "latin1");
    fs.writeFileSync(`${site.cwd}/flipped.db`, text.replaceAll("/first/1/first", "/first/1/First"), "latin1");
    await expectRefusal(damaged.dataDir, "flipped.db", /sha256 does not match/);
  });

  it("the salvage of an archive names the database that it has used", async () => {
    pack(damaged, "damaged.tar");
    const { stdout } = await etcdutl("salvage", "damaged.tar", "--database", databaseOf(intact), "--dry-run");
    expect(stdout).toContain(`Used:\n  ${databaseOf(intact)}\n`);
  });

  it("inspect leads to all keys if the intact member is in an archive", async () => {
    const { cwd } = site;
    pack(intact, "intact.tar");
    expect((await etcdutl("inspect", damaged.dataDir, "intact.tar")).stdout).toContain("First unpack it");
    execFileSync("sh", ["-ec", "mkdir unpacked; tar -xf intact.tar -C unpacked"], { cwd });
    const { stdout } = await etcdutl("inspect", damaged.dataDir, "unpacked");
    const report = await followAdvice(stdout, { cwd, only: /salvage /, exitCodes: [0, 20] });
    await followAdvice(report, { cwd, only: /--initial-cluster/ });
    await site.start([damaged]);
    expect(await keysAt(damaged.url)).toEqual([...damaged.has]);
  });
});
