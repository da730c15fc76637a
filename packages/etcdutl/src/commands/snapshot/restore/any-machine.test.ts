import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { expect, it, onTestFinished } from "vitest";
import { run, temporaryFolder, writeChanges } from "../../../testing/harness.ts";

const HERE = "http://127.0.0.1";
/** An address for documentation, which no machine has. The restore only compares it. */
const FAR = "http://192.0.2.1";

/** Returns a snapshot of the members a and b, and a function that runs the printed command. */
async function planned(urlOfA: string, urlOfB: string) {
  const folder = temporaryFolder();
  const members = Object.entries({ a: urlOfA, b: urlOfB }).map(([name, url]) => ({ name, peerURLs: [url] }));
  writeChanges(`${folder}/s.db`, [["k", "v"]], members);
  const start = ["snapshot", "restore", `${folder}/s.db`, `--data-dir=${folder}/d`];
  const plan = async (...given: string[]) => {
    const { out } = await run([...start, "--replace", "--print-commands", "--any-machine", ...given]);
    const words = out.trimEnd().split("\n").at(-1)!.split(" ").slice(1);
    return { out, restore: (...flags: string[]) => run([...words, ...flags]) };
  };
  return { dir: `${folder}/d`, start, plan, ...(await plan()) };
}

/** Starts a process that has a member's database and WAL open, by which the tools recognize a running etcd. */
function holdOpen(dataDir: string, walDir = `${dataDir}/member/wal`): void {
  const segment = fs.readdirSync(walDir).find((name) => name.endsWith(".wal"));
  const files = [`${dataDir}/member/snap/db`, `${walDir}/${segment}`].map((file) => fs.openSync(file, "r+"));
  const child = spawn("cat", { stdio: ["pipe", "ignore", "ignore", ...files] });
  for (const file of files) fs.closeSync(file);
  onTestFinished(async () => {
    child.stdin?.end();
    await once(child, "exit");
  });
}

it("--any-machine restores the member that has this machine's address, and prints the same check as its plan", async () => {
  const { out, restore, dir } = await planned(`${FAR}:1`, `${HERE}:2`);
  expect(out).toContain("\n# members: a b\n");
  expect((await restore("--dry-run")).out).toMatch(`member b in ${dir} HAS NO MEMBER`);
  const { name, check } = JSON.parse((await restore("-w=json")).out);
  expect(name).toBe("b");
  expect(out).toContain(`\n# check: ${check}\n`);
});

it.each([
  ["no", FAR],
  ["every", HERE],
])("--any-machine needs the old data or --name if %s member has an address of this machine", async (_, host) => {
  const { restore, plan, dir } = await planned(`${host}:1`, `${host}:2`);
  expect(await restore()).toMatchObject({ code: 1, err: expect.stringContaining("which of these members it has") });
  expect(fs.existsSync(dir)).toBe(false);
  expect((await restore("--name=b")).code).toBe(0);
  expect((await (await plan()).restore("--dry-run")).out).toMatch(`member b in ${dir} will be replaced`);
});

it("--any-machine leaves its own result alone, but not that of another member's command", async () => {
  const { restore, dir } = await planned(`${FAR}:1`, `${HERE}:2`);
  await restore("--name=a");
  expect((await restore()).out).toContain("The old data is in");
  const before = fs.readdirSync(dir);
  for (const flags of [["--dry-run"], []])
    expect(await restore(...flags)).toMatchObject({ code: 0, out: `member b in ${dir} is restored already\n` });
  expect(fs.readdirSync(dir)).toEqual(before);
});

it("--any-machine restores again if only the WAL is its result", async () => {
  const { restore, dir } = await planned(`${FAR}:1`, `${HERE}:2`);
  await restore();
  fs.rmSync(`${dir}/member/snap/db`);
  expect((await restore("--dry-run")).out).toContain("will be replaced");
});

it("--any-machine restores again if the database is older than the snapshot", async () => {
  const { plan, dir } = await planned(`${FAR}:1`, `${HERE}:2`);
  const { restore } = await plan("--bump-revision=0");
  await restore();
  expect((await restore("--dry-run")).out).toContain("is restored already");

  writeChanges(`${dir}/member/snap/db`, [], []);
  expect((await restore("--dry-run")).out).toContain("will be replaced");
});

it("--any-machine does not take a cluster that has always had the typed token for its own result", async () => {
  const { plan } = await planned(`${FAR}:1`, `${HERE}:2`);
  const unbumped = await plan("--initial-cluster-token=typed", "--bump-revision=0");
  await unbumped.restore();
  expect((await unbumped.restore("--dry-run")).out).toContain("will be replaced");

  const bumped = await plan("--initial-cluster-token=typed", "--bump-revision=1000");
  const bumpedLess = await plan("--initial-cluster-token=typed", "--bump-revision=500");
  await bumped.restore();
  expect((await bumped.restore("--dry-run")).out).toContain("is restored already");
  expect((await bumpedLess.restore("--dry-run")).out).toContain("will be replaced");
});

it.runIf(process.platform === "linux")(
  "--any-machine --dry-run accepts a running etcd, unless that has its WAL elsewhere",
  async () => {
    const { restore, plan, dir } = await planned(`${FAR}:733`, `${HERE}:734`);
    await restore();
    const next = await plan();
    holdOpen(dir);
    expect(await next.restore("--dry-run")).toMatchObject({ code: 0 });

    fs.cpSync(`${dir}/member/wal`, `${dir}-wal`, { recursive: true });
    holdOpen(dir, `${dir}-wal`);
    const err = expect.stringContaining("the running etcd uses other directories");
    expect(await next.restore("--dry-run")).toMatchObject({ code: 1, err });
  },
);

it.runIf(process.platform === "linux")(
  "--any-machine --dry-run refuses a directory that the running etcd does not use",
  async () => {
    // Other tests see the process too, so no other member has these ports.
    const { restore, dir } = await planned(`${FAR}:731`, `${HERE}:732`);
    await restore();
    const used = `${temporaryFolder()}/used`;
    fs.renameSync(dir, used);
    holdOpen(used);

    const err = expect.stringContaining("the running etcd uses other directories");
    expect(await restore("--dry-run")).toMatchObject({ code: 1, err });
    expect(fs.existsSync(dir)).toBe(false);
  },
);

it.each([["--replace"], ["--all", "--print-commands"]])("--any-machine is refused with %s", async (...flags) => {
  const { start } = await planned(`${FAR}:1`, `${HERE}:2`);
  expect((await run([...start, ...flags, "--any-machine"])).code).toBe(128);
});
