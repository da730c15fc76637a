/** Starts servers on restored and imported directories, and on directories as operators have them. */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { afterAll, beforeAll, expect, it } from "vitest";
import {
  hashKv,
  Member,
  type MemberOptions,
  must,
  ourBin,
  realBin,
  run,
  temporaryFolder,
} from "../harness/processes.ts";

const folder = temporaryFolder("restore");
const at = (name: string) => path.join(folder.path, name);
const utl = (...args: string[]) => must("etcdutl", args);
const restore = (dir: string, ...flags: string[]) =>
  utl("snapshot", "restore", at("s.db"), "--data-dir", at(dir), ...flags);

/** Starts a member, optionally sets the key `color`, stops the member, and returns the value that it had before. */
async function serve(dir: string, options: Partial<MemberOptions> = {}, color?: string): Promise<string> {
  await using member = await Member.start({ dataDir: at(dir), ...options });
  await using client = await connect({ endpoints: [member.endpoint] });
  const { kvs } = await client.kv.get("color");
  if (color) await client.kv.put("color", color);
  await member.stop();
  return Buffer.from(kvs[0]?.value ?? "").toString();
}

async function refusal(dir: string, ...flags: string[]): Promise<string> {
  await using member = await Member.launch({ dataDir: at(dir), flags });
  await member.ended();
  return member.log;
}

beforeAll(async () => {
  await serve("first", {}, "saved");
  await utl("snapshot", "save", at("s.db"), "--data-dir", at("first"));
}, 120_000);
afterAll(() => folder[Symbol.dispose]());

it("every etcd starts on a directory that was restored without flags, with the same hash", async () => {
  const { hash } = JSON.parse(await utl("hashkv", at("s.db"), "-w", "json"));
  const bins = [ourBin, realBin, process.env["ETCD_REAL_36_BIN"]].filter((bin) => bin !== undefined);
  for (const [i, bin] of bins.entries()) {
    await restore(`any${i}`);
    expect(fs.readdirSync(at(`any${i}/member/snap`)).filter((name) => !name.endsWith(".snap"))).toEqual(["db"]);
    await using member = await Member.start({ dataDir: at(`any${i}`), bin });
    expect(await hashKv(member), bin).toBe(hash);
  }
});

it("member/snap/db has the current data after an import, and the imported file is kept", async () => {
  await restore("moved");
  const db = at("moved/member/snap/db");
  const imported = fs.readFileSync(db);
  await serve("moved", {}, "newer");
  expect(fs.readFileSync(`${db}.imported`).equals(imported)).toBe(true);
  fs.copyFileSync(db, at("nightly"));
  for (const file of [db, at("nightly")]) expect(await utl("get", file, "color")).toBe("color\nnewer\n");
  // The recipe that copies a snapshot over the database writes through the link.
  fs.copyFileSync(`${db}.imported`, db);
  fs.rmSync(at("moved/member/wal"), { recursive: true });
  expect(await serve("moved", { flags: ["--force-new-cluster"] })).toBe("saved");
  await utl("migrate", "--data-dir", at("moved"), "--to", "bbolt");
  expect(fs.lstatSync(db).isFile()).toBe(true);
});

it("tools refuse a database that lacks writes of its log, also in an archive, but read a copy of it", async () => {
  await restore("behind", "--backend", "lmdb");
  const file = at("behind/member/snap/db.lmdb");
  const before = fs.readFileSync(file);
  await serve("behind", {}, "newer");
  expect((await run("etcdutl", ["get", at("behind"), "color"])).stderr).toBe("");
  fs.writeFileSync(file, before);
  execFileSync("tar", ["-czf", at("behind.tgz"), "-C", at("behind"), "."]);
  for (const args of [
    ["get", file, "color"],
    ["get", at("behind"), "color"],
    ["snapshot", "status", at("behind.tgz")],
    ["snapshot", "restore", file, "--skip-hash-check", "--data-dir", at("never")],
    ["snapshot", "save", at("behind.db"), "--data-dir", at("behind")],
  ]) {
    const stderr = expect.stringMatching(/^Error: .* but the WAL in .*wal is newer, at index \d+: /);
    expect(await run("etcdutl", args), args.join(" ")).toMatchObject({ code: 1, stdout: "", stderr });
  }
  fs.copyFileSync(file, at("alone"));
  expect(await utl("get", at("alone"), "color")).toBe("color\nsaved\n");
});

const [bin36 = "", bin37 = ""] = [process.env["ETCD_REAL_36_BIN"], process.env["ETCD_REAL_37_BIN"]];

it.skipIf(!bin36 || !bin37)("data of etcd 3.7 starts on 3.6 after a restore, and on 3.7 after a backup", async () => {
  await serve("v37", { bin: bin37 }, "from 3.7");
  await utl("snapshot", "save", at("v37.db"), "--data-dir", at("v37"));
  await utl("snapshot", "restore", at("v37.db"), "--data-dir", at("v37-restored"));
  expect(await serve("v37-restored", { bin: bin36 })).toBe("from 3.7");
  await utl("backup", "--data-dir", at("v37"), "--backup-dir", at("v37-backup"));
  expect(await serve("v37-backup", { bin: bin37, flags: ["--force-new-cluster"] })).toBe("from 3.7");
});

it("a backup of 3.5 starts on etcd 3.7, and only the original has an obstacle", async () => {
  await serve("v35", {}, "from 3.5");
  await utl("backup", "--data-dir", at("v35"), "--backup-dir", at("v35-backup"), "--backend=bbolt");
  const migrate = (dir: string) =>
    run("etcdutl", ["migrate", "--data-dir", at(dir), "--target-version=3.7", "--dry-run"]);
  expect((await migrate("v35")).stdout).toContain("on which etcd 3.7 exits");
  expect(await migrate("v35-backup")).toMatchObject({ code: 0, stderr: expect.stringContaining("no obstacle") });
  expect(await serve("v35-backup", { bin: bin37 || ourBin, flags: ["--force-new-cluster"] })).toBe("from 3.5");
});

it("a member refuses a log from before its restore, and accepts a log that was copied to --wal-dir", async () => {
  const oldLog = ["--wal-dir", at("old-wal")];
  await serve("old", { flags: oldLog }, "mistake");
  await restore("inner");
  await restore("outer", "--wal-dir", at("new-wal"));
  for (const dir of ["inner", "outer"]) {
    expect(await refusal(dir, ...oldLog)).toContain("would undo a restore");
    expect(fs.existsSync(at(`${dir}/member/snap/db.lmdb`))).toBe(false);
  }
  fs.cpSync(at("inner/member/wal"), at("copied-wal"), { recursive: true });
  const copied = { flags: ["--wal-dir", at("copied-wal")] };
  expect(await serve("inner", copied, "newer")).toBe("saved");
  expect(await serve("inner", copied)).toBe("newer");
  // This log starts with the same snapshot as that of the next restore.
  await restore("again");
  expect(await refusal("again", ...copied.flags)).toContain("would undo a restore");
});

it("a member that was restored without --wal-dir, started with an empty one and killed starts again", async () => {
  await restore("young");
  const options = { dataDir: at("young"), flags: ["--wal-dir", at("young-wal"), "--backend-batch-interval=1m"] };
  await using member = await Member.start(options);
  await must("etcdctl", ["--endpoints", member.endpoint, "put", "color", "newer"]);
  await member.kill();
  expect(await serve("young", options)).toBe("newer");
});

it("a member refuses the log of a restore that did not finish", async () => {
  await restore("killed", "--wal-dir", at("killed-wal"));
  fs.renameSync(at("killed/member"), at("killed/member.tmp"));
  fs.writeFileSync(at("killed/member.tmp/wal-dir"), at("killed-wal"));
  expect(await refusal("killed", "--wal-dir", at("killed-wal"))).toContain("did not finish: run that command again");
  await restore("killed", "--wal-dir", at("killed-wal"));
  expect(await serve("killed", { flags: ["--wal-dir", at("killed-wal")] })).toBe("saved");
  expect(fs.readdirSync(at("killed"))).toEqual(["member"]);
});

it.each([
  ["its own flags", []],
  ["another token, and so another ID at the same URL", ["--initial-cluster-token=other"]],
  ["the flags of a member that joined", ["--initial-cluster-state=existing"]],
])("--force-new-cluster starts at once on a database without a log, with %s", async (name, flags) => {
  fs.cpSync(at("first/member/snap"), at(`${name}/member/snap`), { recursive: true });
  expect(await refusal(name, ...flags)).toContain("start it once with --force-new-cluster");
  expect(await serve(name, { flags: [...flags, "--force-new-cluster"] }, "newer")).toBe("saved");
  expect(await serve(name, { flags })).toBe("newer");
  expect(await utl("verify", at(name))).toMatch(/\nclean\n$/);
});

it("a start keeps the operator's files and links", async () => {
  const files = ["disk/backups/s.db", "link.tmp/x", "kept/.touch"];
  files.push(
    ...["tmp-backup.db", "db.tmp-copy", "mine.snap", "mine.snap.db"].map((name) => `kept/member/snap/${name}`),
  );
  for (const file of files) {
    fs.mkdirSync(path.dirname(at(file)), { recursive: true });
    fs.writeFileSync(at(file), "mine");
  }
  fs.symlinkSync(at("disk"), at("link"));
  await serve("kept", { flags: ["--wal-dir", at("link")] });
  expect(files.filter((file) => fs.readFileSync(at(file), "utf8") !== "mine")).toEqual([]);
  expect(fs.readlinkSync(at("link"))).toBe(at("disk"));
  await serve("disk2/data", { flags: ["--wal-dir", fs.mkdirSync(at("disk2"), { recursive: true }) as string] }, "blue");
  expect(await serve("disk2/data", { flags: ["--wal-dir", at("disk2")] })).toBe("blue");
});

it("snapshot save ends with the reason if it cannot connect", async () => {
  const { code, stderr } = await run("etcdctl", [
    "--endpoints",
    `unix://${at("nobody")}`,
    "snapshot",
    "save",
    at("no.db"),
  ]);
  expect([code, fs.existsSync(at("no.db.part"))]).toEqual([5, false]);
  expect(stderr).toContain("no such file or directory");
});
