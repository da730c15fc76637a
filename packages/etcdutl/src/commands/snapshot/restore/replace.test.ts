import fs from "node:fs";
import path from "node:path";
import { encodeTombstone, openStore, rewriteSnapshot, tombstoneKey } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { run, temporaryFolder, writeChanges, writeRows, writeSnapshot } from "../../../testing/harness.ts";

const THREE = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3";
const TEST = ["--name=t", "--initial-cluster=t=http://127.0.0.1:9", "--initial-advertise-peer-urls=http://127.0.0.1:9"];
const restore = (...words: string[]) => run(["snapshot", "restore", ...words]);
const tree = (dir: string) => fs.readdirSync(dir, { recursive: true });
const verified = async (...words: string[]) => JSON.parse((await run(["verify", "-w", "json", ...words])).out);

/** `file` is a snapshot of the members in `all`, with one current key. `dir` has the only member of another cluster. */
async function staged(...flags: ((folder: string) => string)[]) {
  const folder = temporaryFolder();
  const [bare, file, all, dir] = [`${folder}/bare.db`, `${folder}/s.db`, `${folder}/all`, `${folder}/one`];
  writeChanges(bare, [["k", "1"], ["k", "2"], ["gone", "1"], ["gone"]]);
  await restore(bare, "--all", `--initial-cluster=${THREE}`, `--data-dir=${all}`, "--bump-revision=0");
  await run(["snapshot", "save", file, `--data-dir=${all}/a`]);
  writeSnapshot(bare, 7);
  await restore(bare, `--data-dir=${dir}`, ...TEST, ...flags.map((flag) => flag(folder)));
  const replace = (...more: string[]) => restore(file, `--data-dir=${dir}`, "--replace", ...more);
  return { folder, bare, file, all, dir, replace };
}

it("--replace keeps the member's peers, its other files, its owner and mode, and the old data", async () => {
  const { dir, replace } = await staged(
    () => "--bump-revision=900000000000000",
    () => "--mark-compacted",
  );
  fs.writeFileSync(`${dir}/name`, "t");
  fs.chmodSync(`${dir}/member`, 0o750);
  fs.chmodSync(`${dir}/member/snap/db`, 0o640);
  if (process.getuid?.() === 0) fs.chownSync(`${dir}/member`, 1234, 2345);
  const [old, { uid, gid }] = [fs.readFileSync(`${dir}/member/snap/db`), fs.statSync(`${dir}/member`)];
  const { out, err } = await replace("-w", "json");
  const result = JSON.parse(out);
  expect(result).toMatchObject({
    members: [{ name: "t", peerURLs: ["http://127.0.0.1:9"] }],
    origins: { members: "the old data" },
  });
  expect(err).toContain(`in the snapshot: ${THREE}`);
  expect(err).toContain("may describe the old member: name.\n");
  expect((await verified(`--data-dir=${dir}`)).revision).toBeGreaterThan(900_000_000_000_008);
  expect(fs.readdirSync(dir)).toEqual(["member", path.basename(result.keptDir), "name"]);
  expect(fs.readFileSync(`${result.keptDir}/snap/db`).equals(old)).toBe(true);
  expect(fs.statSync(`${dir}/member`)).toMatchObject({ uid, gid, mode: 0o40750 });
  expect(fs.statSync(`${dir}/member/snap/db`)).toMatchObject({ uid, gid, mode: 0o100640 });
  expect(await replace("--bump-revision=1000")).toMatchObject({
    code: 1,
    err: expect.stringContaining("below the revision"),
  });
  expect((await replace("--initial-advertise-peer-urls=http://127.0.0.1:8")).out).toContain(
    "name       t (from the old data)\npeer URLs  http://127.0.0.1:8 (from the flags)\n",
  );
});

it("--replace stays above the data that an unused restore has set aside", async () => {
  const { dir, replace } = await staged();
  writeRows(`${dir}/member/snap/db`, [[tombstoneKey(900_000_000_000_008, 0), encodeTombstone(Buffer.from("k"))]]);
  expect((await replace("--bump-revision=0")).code).toBe(0);

  expect((await replace("--bump-revision=1000")).err).toContain("below the revision 900000000000008");
  expect((await replace()).code).toBe(0);
  expect((await verified(`--data-dir=${dir}`)).revision).toBeGreaterThan(900_000_000_000_008);
});

it("--replace compares the data in a dry run and in its question, and changes nothing without a yes", async () => {
  const { file, dir, replace } = await staged();
  const before = tree(dir);
  const table = / 5 +1 {2}the snapshot.*\n +8 +7 {2}the old data/;
  const ask = (answer: string, ...more: string[]) =>
    run(["snapshot", "restore", file, `--data-dir=${dir}`, "--replace", ...more], {}, [], true, answer);
  expect(await replace("--dry-run")).toMatchObject({
    out: expect.stringMatching(table),
    err: expect.stringContaining("32 bits"),
  });
  expect(await ask("")).toMatchObject({ code: 1, err: expect.stringMatching(table) });
  expect(tree(dir)).toEqual(before);
  expect([(await ask("y")).code, (await ask("", "--yes")).code, fs.readdirSync(dir).length]).toEqual([0, 0, 3]);
  expect((await replace("--dry-run")).out).toMatch(/ 1 {2}the old data/);
  fs.writeFileSync(`${dir}/member/snap/db`, Buffer.alloc(20_000, 1));
  expect((await replace("--dry-run")).out).toMatch(/unknown +unknown {2}the old data.*URLs {2}http:..127.0.0.1:9 /s);
  expect((await replace()).code).toBe(0);
});

it("--replace of several members prints commands that make one cluster from one snapshot", async () => {
  const { bare, file, all } = await staged();
  const before = tree(all);
  const { code, out } = await restore(file, `--data-dir=${all}/a`, "--replace");
  expect([code, tree(all)]).toEqual([1, before]);
  for (const other of ["--name=d", "--initial-advertise-peer-urls=http://127.0.0.1:4"])
    expect((await restore(file, `--data-dir=${all}/a`, "--replace", other)).err).toContain(`the old data: ${THREE}.`);
  const lines = out.match(/(?<=^etcdutl ).*/gm)!;
  const on = (name: string, line: string) => run(line.replace(`${all}/a`, `${all}/${name}`).split(" "));
  expect((await on("a", lines[0]!.replace(file, bare))).err).toContain("copy the same snapshot");
  expect((await on("b", `${lines[0]} --dry-run`)).err).toContain("for the member a, but the old data is that of b");
  fs.rmSync(`${all}/c`, { recursive: true });
  for (const i of [0, 1, 2, 0])
    expect(await on("abc"[i]!, lines[i]!)).toMatchObject({
      code: 0,
      err: expect.stringMatching(
        /^1\. Restore the other .*\n2\. .*\n {2}etcdctl doctor --restored .*\n3\. Restart .*\n$/,
      ),
    });
  expect((await run(["inspect", ...[..."abc"].map((name) => `${all}/${name}`)])).out).toContain("3 of the 3 voting");
});

it("--replace changes nothing for a damaged snapshot, a neighbouring directory or a forgotten --wal-dir", async () => {
  const { folder, file, dir, replace } = await staged((at) => `--wal-dir=${at}/log`);
  const before = tree(folder);
  expect((await replace()).err).toContain("Pass the --wal-dir");
  expect((await replace(`--data-dir=${dir}/member`)).err).toContain(`but ${dir} has one`);
  const bytes = fs.readFileSync(file);
  fs.writeFileSync(file, bytes.fill(0, bytes.length - 32));
  expect(await replace(`--wal-dir=${folder}/log`)).toMatchObject({ code: 1, err: expect.stringContaining("sha256") });
  expect(tree(folder)).toEqual(before);
});

it("--replace takes a directory that holds an unused restore, but not the parent of another member", async () => {
  const { folder, bare, dir, replace } = await staged();
  const inParent = (...more: string[]) => replace(`--data-dir=${folder}`, ...TEST, ...more);
  expect((await inParent("--dry-run")).code).toBe(0);
  fs.writeFileSync(`${dir}/member/snap/db`, fs.readFileSync(bare).subarray(0, 100));
  expect((await inParent()).err).toMatch(/one has one: pass that.*create the empty folder/);
  fs.mkdirSync(`${folder}/member`);
  expect((await inParent()).code).toBe(0);
  expect((await verified(`--data-dir=${folder}`)).verdict).toBe("clean");
});

it.each(["member", "member/wal"])(
  "--replace leaves %s a link, and keeps the old member in one folder",
  async (name) => {
    const { folder, dir, replace } = await staged();
    fs.renameSync(`${dir}/${name}`, `${folder}/disk`);
    fs.symlinkSync(`${folder}/disk`, `${dir}/${name}`);
    const { keptDir, clusterId } = JSON.parse((await replace("-w", "json")).out);
    expect(fs.readlinkSync(`${dir}/${name}`)).toBe(`${folder}/disk`);
    expect(await verified(`--data-dir=${dir}`)).toMatchObject({ verdict: "clean", clusterId });
    fs.renameSync(keptDir, `${folder}/member`);
    expect(await verified(`--data-dir=${folder}`)).toMatchObject({ verdict: "clean", revision: 8 });
  },
);

it("--all takes the members from the snapshot, and shows how a typed list differs", async () => {
  const { folder, file } = await staged();
  const plan = (...more: string[]) => restore(file, "--all", `--data-dir=${folder}/new`, "--dry-run", ...more);
  expect(await plan()).toMatchObject({
    out: expect.stringContaining("would restore 3 members"),
    err: expect.stringContaining("Current keys in the snapshot: 1."),
  });
  expect((await plan(`--initial-cluster=${THREE.split(",").reverse()}`)).err).not.toContain("Warning");
  expect((await plan(`--initial-cluster=${THREE.replace("http", "https")}`)).err).toContain(
    `in the snapshot: ${THREE}`,
  );
});

it.each([["--replace"], ["--all"]])(
  "%s prints a typed token with the increase, unless both are typed",
  async (mode) => {
    const { file, all } = await staged();
    const printed = async (...more: string[]) => {
      const words = [`--data-dir=${all}/a`, mode, "--print-commands", "--initial-cluster-token=fixed", "-w", "json"];
      const { initialClusterToken, bumpRevision, commands } = JSON.parse((await restore(file, ...words, ...more)).out);
      expect(commands[0].command).toContain(` --initial-cluster-token ${initialClusterToken} `);
      return initialClusterToken.replace(bumpRevision, "INCREASE");
    };
    expect(await printed()).toBe("fixed-INCREASE");
    expect(await printed("--bump-revision=1000")).toBe("fixed");
    expect(await printed("--initial-cluster=a=http://127.0.0.1:1")).toBe("fixed");
  },
);

it("the alarms stay unless the command has --drop-alarms, or replaces the only member", async () => {
  const { folder, bare, all, dir } = await staged();
  const file = `${folder}/alarm.db`;
  {
    using base = openStore(bare, "bbolt");
    const alarms = [{ memberId: 7n, alarm: "CORRUPT" } as const];
    await rewriteSnapshot({ base, keyRows: [], leases: [], alarms, compactRevision: -1, path: file });
  }
  const alarmsIn = async (dataDir: string, ...words: string[]) => {
    const { err } = await restore(file, `--data-dir=${dataDir}`, ...words);
    using store = openStore(`${dataDir}/member/snap/db`, "bbolt");
    return [store.cursor("alarm").next(), err.includes("CORRUPT")];
  };
  const typed = ["--replace", "--initial-cluster-token=t", "--bump-revision=9"];
  expect(await alarmsIn(`${folder}/plain`)).toEqual([true, true]);
  expect(await alarmsIn(dir, "--replace")).toEqual([false, true]);
  expect(await alarmsIn(`${all}/a`, ...typed)).toEqual([true, true]);
  expect(await alarmsIn(`${all}/b`, ...typed, "--drop-alarms")).toEqual([false, true]);
  const printed = async (source: string, ...more: string[]) =>
    (await restore(source, `--data-dir=${all}/c`, "--replace", "--dry-run", ...more)).out;
  const line = /(?<=^etcdutl snapshot restore \S+ ).* --name c .*/m.exec(
    await printed(file, ...typed, "--print-commands"),
  );
  expect(await alarmsIn(`${all}/c`, ...line![0].split(" "))).toEqual([true, true]);
  expect([await printed(file), await printed(bare)].map((out) => out.includes("--drop-alarms"))).toEqual([true, false]);
});

it("--replace twice names the folder with the data that etcd has used", async () => {
  const { bare, dir, replace } = await staged();
  // The database of a member that has run is beyond the entries of its restore.
  fs.copyFileSync(bare, `${dir}/member/snap/db`);
  fs.truncateSync(`${dir}/member/snap/db`, 100);
  const { keptDir } = JSON.parse((await replace("-w", "json")).out);
  expect((await replace()).out).toMatch(
    new RegExp(`The old data is in ${keptDir}\\.\\n\\S+ has only an earlier restore`),
  );
});

it("--replace of several members asks for a file in place of standard input", async () => {
  const { file, all } = await staged();
  const words = ["snapshot", "restore", "-", `--data-dir=${all}/a`, "--replace", "--dry-run"];
  expect((await run(words, {}, [fs.readFileSync(file)])).err).toMatch(
    /^Error: the command for each machine requires a snapshot file/,
  );
});

it("all commands agree that the empty database of a failed start has never had data", async () => {
  const { dir, replace } = await staged();
  fs.rmSync(`${dir}/member/wal`, { recursive: true });
  writeSnapshot(`${dir}/member/snap/db`, 0);
  expect((await replace(...TEST)).err, "a .snap file shows a past").toContain("Pass the --wal-dir");
  for (const name of fs.readdirSync(`${dir}/member/snap`)) if (name !== "db") fs.rmSync(`${dir}/member/snap/${name}`);
  expect(await verified(dir)).toMatchObject({
    state: "empty",
    findings: [{ consequence: expect.stringContaining("member replace") }],
  });
  expect((await run(["salvage", dir, "--dry-run"])).err).toContain("has never had data");
  expect(await replace(...TEST)).toMatchObject({ code: 0, out: expect.stringContaining("never had data") });
});

it("the check has a caveat for every token that no restore has generated", async () => {
  const { folder, file, all } = await staged();
  const caveat = "may pass on the old data";
  const token = "--initial-cluster-token=production";
  expect((await restore(file, `--data-dir=${folder}/new`, "--replace", ...TEST, token)).err).toContain(caveat);
  expect((await restore(file, `--data-dir=${folder}/each`, "--all", token, "--bump-revision=5")).err).toContain(caveat);
  expect((await restore(file, `--data-dir=${folder}/once`, "--all", token)).err).not.toContain(caveat);

  const plan = await restore(file, `--data-dir=${all}/a`, "--replace", "--dry-run", token);
  const printed = await run(/(?<=^etcdutl ).*/m.exec(plan.out)![0].split(" "));
  expect(printed).toMatchObject({ code: 0, err: expect.not.stringContaining(caveat) });
});

it("on a terminal, a printed command repeats nothing of its dry run, and numbers the next steps", async () => {
  const { file, all } = await staged();
  const plan = await restore(file, `--data-dir=${all}/a`, "--replace", "--dry-run");
  const words = /(?<=^etcdutl ).*/m.exec(plan.out)![0].split(" ");
  const { out, err } = await run(words, {}, [], true, "y");
  expect(out + err).not.toMatch(/quota|32 bits|clients notice/);
  expect(err).toMatch(/1\. .*start etcd.*\n2\. .*\n {2}etcdctl doctor --restored \S+\n3\. Restart the clients/);

  const quota = Math.round(fs.statSync(`${all}/a/member/snap/db`).size / 0.9);
  expect((await run([...words, `--quota-backend-bytes=${quota}`], {}, [], true, "n")).err).toContain("% of the quota");
});
