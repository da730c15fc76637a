/** Restores and checks on a tight disk. The real etcd judges whether the disk is enough. */
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { gzipSync } from "node:zlib";
import { expect, it } from "vitest";
import { serves } from "../harness/advice.ts";
import { ctl } from "../harness/cluster.ts";
import { httpRequest, Member, ourBin, realBin, runFile, temporaryFolder } from "../harness/processes.ts";
import { hasExt4Disks, hasSmallDisks, SERVICE_ID, type SmallDisk, smallDisk } from "../harness/small-disk.ts";

const MB = 1_000_000;

/** Returns a running member of the real etcd on a disk of its own, and a snapshot of 8 MB in which `key` is `saved`. */
async function staged({ isExt4 }: { isExt4: boolean }) {
  const folder = temporaryFolder("room");
  fs.chmodSync(folder.path, 0o755);
  const [bin, volume, file] = ["bin", "volume", "s.db"].map((name) => path.join(folder.path, name)) as [
    string,
    string,
    string,
  ];
  fs.mkdirSync(bin);
  fs.symlinkSync(`${realBin}/etcd`, `${bin}/etcd`);
  fs.symlinkSync(`${ourBin}/etcdutl`, `${bin}/etcdutl`);
  const disk = await smallDisk(volume, 400 * MB, bin, { type: isExt4 ? "ext4" : "tmpfs" });
  for (const name of ["etcd", "tmp"]) fs.mkdirSync(`${disk.root}/${name}`, 0o700);
  if (isExt4) fs.chownSync(`${disk.root}/etcd`, SERVICE_ID, SERVICE_ID);
  const dataDir = `${volume}/etcd`;
  const start = () => Member.start({ bin: disk.bin, dataDir });
  const member = await start();
  for (let i = 0; i < 8; i++) {
    const body = JSON.stringify({ key: btoa(`large${i}`), value: randomBytes(MB).toString("base64") });
    await httpRequest(`${member.clientUrl}/v3/kv/put`, { method: "POST", timeout: 60_000 }, body);
  }
  await ctl(member, "put", "key", "saved");
  await ctl(member, "snapshot", "save", file);
  await ctl(member, "put", "key", "later");
  fs.writeFileSync(`${file}.gz`, gzipSync(fs.readFileSync(file), { level: 1 }));
  const utl = (...words: string[]) => runFile(`${disk.bin}/etcdutl`, words, { env: { TMPDIR: `${volume}/tmp` } });
  return {
    disk,
    member,
    file,
    volume,
    utl,
    replace: (source: string, ...more: string[]) =>
      utl("snapshot", "restore", source, `--data-dir=${dataDir}`, "--replace", ...more),
    async served(): Promise<string> {
      await using started = await start();
      await serves(started);
      return await ctl(started, "get", "key", "--print-value-only");
    },
    async [Symbol.asyncDispose]() {
      await member.kill();
      disk[Symbol.dispose]();
      folder[Symbol.dispose]();
    },
  };
}

/** Fills the disk until every user has only this much left. */
function leaveFree({ root }: SmallDisk, bytes: number): void {
  fs.writeFileSync(`${root}/filler`, "", { flush: true });
  const { bavail, bsize } = fs.statfsSync(root);
  fs.writeFileSync(`${root}/filler`, Buffer.alloc(bavail * bsize - bytes), { flush: true });
}

it.skipIf(!realBin || !hasSmallDisks)("--replace refuses a disk only if etcd's log would not fit on it", async () => {
  await using stage = await staged({ isExt4: false });
  const { disk, member, file, replace } = stage;
  // A running etcd holds a spare file of 64 MB, which only a kill leaves behind.
  leaveFree(disk, 75 * MB);
  expect(await replace(file, "--dry-run")).toMatchObject({ code: 0 });
  await member.kill();
  for (const more of [["--dry-run"], []])
    expect((await replace(file, ...more)).stderr).toMatch(/not enough space.*\n.*\n.*\.tmp /);
  expect(await stage.utl("snapshot", "restore", file, `--data-dir=${stage.volume}/new`)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("Warning: etcd reserves 128 MB"),
  });
  fs.rmSync(`${disk.root}/new`, { recursive: true });
  const named = /^ +(\S+\.tmp) /m.exec((await replace(file)).stderr)?.[1] as string;
  fs.rmSync(named.replace(stage.volume, disk.root));
  // 139 MB hold the database and two files of the log. The unpacked input is gone before etcd starts.
  expect(await replace(`${file}.gz`)).toMatchObject({ code: 0 });
  expect(await stage.served()).toBe("saved\n");
});

it.skipIf(!realBin || !hasExt4Disks)("root uses its reserve only for a member that is stopped", async () => {
  await using stage = await staged({ isExt4: true });
  const { disk, member, file, utl, replace } = stage;
  leaveFree(disk, 4 * MB);
  const restore = ["snapshot", "restore", `--data-dir=${stage.volume}/new`];
  for (const words of [
    ["snapshot", "status", `${file}.gz`],
    [...restore, `${file}.gz`],
    [...restore, file],
  ])
    expect((await utl(...words)).stderr, words.join(" ")).toContain("not enough space");
  expect((await replace(`${file}.gz`, "--dry-run")).stderr).toContain("not enough space");
  await serves(member);
  await member.stop();
  expect((await replace(file)).stderr, "etcd's user has no room for the log").toContain("etcd reserves");
  leaveFree(disk, 0);
  for (const words of [["snapshot", "status"], ["verify"]])
    expect(await utl(...words, `${file}.gz`)).toMatchObject({ code: 0 });
  expect(await replace(`${file}.gz`)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("before you start etcd"),
  });
  fs.rmSync(`${disk.root}/filler`);
  expect(await stage.served()).toBe("saved\n");
});

it.skipIf(!realBin || !hasSmallDisks)("each refusal on a disk without a free byte names a way out", async () => {
  await using stage = await staged({ isExt4: false });
  const { disk, member, file, utl, replace, volume } = stage;
  await member.kill();
  leaveFree(disk, 0);
  const named = (text: string, what: string) =>
    new RegExp(`^ +(\\S+) .*${what}`, "m").exec(text)?.[1]?.replace(volume, disk.root) ?? expect.fail(text);
  expect((await utl("snapshot", "status", `${file}.gz`)).stderr).toContain("set TMPDIR");
  const toFullOutput = await runFile("sh", ["-c", `${ourBin}/etcdutl version >/dev/full`]);
  expect(toFullOutput.stderr).toBe("Error: write: no space left on device\n");
  const defrag = () => utl("defrag", `--data-dir=${volume}/etcd`);
  const spare = named((await defrag()).stderr, "delete it");
  expect(named((await replace(`${file}.gz`)).stderr, "delete it")).toBe(spare);
  fs.rmSync(spare);
  expect(await defrag()).toMatchObject({ code: 0 });
  await runFile("mv", [named((await replace(file)).stderr, "the old data"), disk.outside]);
  expect(await replace(file)).toMatchObject({ code: 0 });
  expect(await stage.served()).toBe("saved\n");
});
