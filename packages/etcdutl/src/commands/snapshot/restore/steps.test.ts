// The steps of a restore that `etcdctl cluster` takes one by one.
import fs from "node:fs";
import { gzipSync } from "node:zlib";
import { type RestoreStep, STEP_ARGUMENT, TRACE_ARGUMENT } from "@etcd-ts/cli/operations";
import { afterEach, expect, it, vi } from "vitest";
import { KeptInput } from "../../../input/kept-input.ts";
import { runCli } from "../../../run.ts";
import { run, temporaryFolder, writeChanges } from "../../../testing/harness.ts";

const MEMBERS = [{ name: "a", peerURLs: ["http://127.0.0.1:1"] }];
const BUILD = { name: "build", isBeforeStop: true } as const;
const MB = 1e6;

afterEach(() => vi.restoreAllMocks());

/** The old member has the key `old`, and the snapshot the key `new`. */
async function stage({ walDir = false, hasMember = true } = {}) {
  const folder = temporaryFolder();
  const [snapshot, dir] = [`${folder}/s.db`, `${folder}/d`];
  const dirs = [`--data-dir=${dir}`, ...(walDir ? [`--wal-dir=${folder}/wal`] : [])];
  writeChanges(`${folder}/old.db`, [["old", "1"]], MEMBERS);
  writeChanges(snapshot, [["new", "2"]], MEMBERS);
  const member = [
    "--name=a",
    "--initial-cluster=a=http://127.0.0.1:1",
    "--initial-advertise-peer-urls=http://127.0.0.1:1",
  ];
  if (hasMember) await run(["snapshot", "restore", `${folder}/old.db`, ...dirs, ...member]);

  const take = async (step: RestoreStep, flags: readonly string[]) => {
    const words = [STEP_ARGUMENT, JSON.stringify(step), "-w=json", "snapshot", "restore", snapshot, ...flags];
    const { code, out, err } = await run(words);
    return { code, err, ...JSON.parse(out || "{}") };
  };
  const plan = await take({ name: "plan" }, [...dirs, "--replace", "--print-commands", "--any-machine"]);
  return {
    folder,
    snapshot,
    dir,
    outline: plan.outline,
    step: (step: RestoreStep) => take(step, [...plan.anyMachine.flags, `--data-dir=${dir}`]),
    keys: async () => (await run(["get", `${dir}/member/snap/db`, "--prefix", "", "--keys-only"])).out.trim(),
    files: () => fs.readdirSync(folder, { recursive: true, encoding: "utf8" }).sort(),
  };
}

function setFreeBytes(bytes: number): void {
  const stats = fs.statfsSync("/");
  const blocks = Math.floor(bytes / 4096);
  vi.spyOn(fs, "statfsSync").mockReturnValue({ ...stats, type: 0, bsize: stats.bsize, bavail: blocks, bfree: blocks });
}

it.each([false, true])(
  "a build leaves the old member alone, and the exchange needs no snapshot, with a --wal-dir: %s",
  async (walDir) => {
    const { folder, snapshot, dir, step, keys, files } = await stage({ walDir });
    const before = files();
    expect(await step(BUILD)).toMatchObject({ code: 0 });
    const added = files().filter((name) => !before.includes(name));
    expect([await keys(), added]).toEqual(["old", ["d/member.restoring", expect.stringMatching(/restored-\w+\.db$/)]]);

    fs.rmSync(snapshot);
    const { keptDir } = await step({ name: "exchange" });
    expect([await keys(), fs.existsSync(`${keptDir}/snap/db`), fs.existsSync(`${dir}/member.restoring`)]).toEqual([
      "new",
      true,
      false,
    ]);
    expect(await step({ name: "state" })).toMatchObject({ name: "a", state: "restored" });
    expect((await run(["verify", dir, ...(walDir ? [`--wal-dir=${folder}/wal`] : [])])).code).toBe(0);
  },
);

it("an exchange changes nothing once the build is discarded", async () => {
  const { dir, step, files } = await stage();
  const before = files();
  await step(BUILD);
  await step({ name: "discard", dataDir: dir, walDir: "" });
  expect(await step({ name: "exchange" })).toMatchObject({ code: 1, err: expect.stringContaining("is gone") });
  expect(files()).toEqual(before);
});

it("an exchange refuses old data that has passed the new revision since the build", async () => {
  const { folder, dir, step, keys } = await stage();
  await step(BUILD);
  const later = ["snapshot", "restore", `${folder}/old.db`, `--data-dir=${folder}/later`, "--mark-compacted"];
  await run([...later, `--bump-revision=${2 ** 51}`]);
  fs.copyFileSync(`${folder}/later/member/snap/db`, `${dir}/member/snap/db`);
  fs.rmSync(`${dir}/member/wal`, { recursive: true });
  fs.cpSync(`${folder}/later/member/wal`, `${dir}/member/wal`, { recursive: true });
  expect(await step({ name: "exchange" })).toMatchObject({
    code: 1,
    err: expect.stringContaining("below the revision"),
  });
  expect(await keys()).toBe("old");
});

it("a build refuses a copy that is damaged, and leaves nothing", async () => {
  const { snapshot, step, files } = await stage();
  const before = files();
  fs.writeFileSync(snapshot, fs.readFileSync(snapshot, "latin1").replace("new", "now"), "latin1");
  expect([await step(BUILD), files()]).toMatchObject([{ code: 1, err: expect.stringContaining("sha256") }, before]);
});

it("a check needs no snapshot, and counts the copy that has yet to arrive", async () => {
  const { snapshot, step, outline } = await stage();
  fs.rmSync(snapshot);
  setFreeBytes(400 * MB);
  const check = (copyBytes: number, unpackedBytes = 0) =>
    step({ name: "check", outline: { ...outline, unpackedBytes }, copyBytes });
  expect(await check(200 * MB)).toMatchObject({ code: 0, state: "old", needsStopToBuild: false });
  expect(await check(200 * MB, 100 * MB)).toMatchObject({ code: 0, needsStopToBuild: true });
  expect(await check(300 * MB)).toMatchObject({ code: 1, err: expect.stringContaining("not enough space") });
});

it("a build before the stop writes nothing unless it leaves a running member room for its WAL", async () => {
  const { step, files } = await stage();
  const before = files();
  setFreeBytes(100 * MB);
  expect([await step(BUILD), files()]).toMatchObject([{ code: 0, needsStopToBuild: true }, before]);
});

it("a built database on an empty disk does not pass for a member's data", async () => {
  const { dir, step } = await stage({ hasMember: false });
  await step(BUILD);
  expect(await run([TRACE_ARGUMENT, dir, ""])).toMatchObject({ code: 0, out: "" });
  expect(await step({ name: "state" })).toMatchObject({ state: "none" });
});

it("the state shows an exchange that was cut off between its renames, also after a discard", async () => {
  const { dir, step } = await stage();
  fs.mkdirSync(`${dir}/member.restoring/20260105T140312Z/member/snap`, { recursive: true });
  fs.renameSync(`${dir}/member`, `${dir}/member.replaced-20260105T140312Z`);
  await step({ name: "discard", dataDir: dir, walDir: "" });
  expect(await step({ name: "state" })).toMatchObject({ state: "old", isInterrupted: true });
});

it("the calls before a restore unpack its snapshot once, and the next step releases that", async () => {
  const { snapshot, dir } = await stage();
  fs.writeFileSync(snapshot, gzipSync(fs.readFileSync(snapshot)));
  using keptInput = new KeptInput();
  const output = { isTerminal: false, write() {} };
  const call = (...argv: string[]) =>
    runCli({ argv, env: {}, out: output, err: output, keptInput } as unknown as Parameters<typeof runCli>[0]);

  expect(await call("get", snapshot, "new")).toBe(0);
  const content = keptInput.contentOf(snapshot);
  expect([await call("check", "encryption", snapshot), fs.existsSync(content!.file)]).toEqual([0, true]);
  expect(keptInput.contentOf(snapshot)).toBe(content);
  await call(STEP_ARGUMENT, JSON.stringify({ name: "discard", dataDir: dir, walDir: "" }));
  expect(keptInput.contentOf(snapshot)).toBeUndefined();
});
