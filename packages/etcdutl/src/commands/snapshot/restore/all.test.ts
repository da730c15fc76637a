import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { describe, expect, it } from "vitest";
import { run, temporaryFolder, writeChanges, writeSnapshot } from "../../../testing/harness.ts";

const CLUSTER = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,b=http://127.0.0.1:22,c=http://127.0.0.1:3";

function snapshot(keys = 100) {
  const folder = temporaryFolder();
  const file = path.join(folder, "s.db");
  writeSnapshot(file, keys);
  const dataDir = path.join(folder, "new");
  return { folder, file, dataDir, words: ["--all", "--initial-cluster", CLUSTER, "--data-dir", dataDir] };
}

const restore = ["snapshot", "restore"];

it("restore --all creates all members of one new cluster, with a bumped revision", async () => {
  const { folder, file, dataDir, words } = snapshot();
  const dry = JSON.parse((await run([...restore, file, ...words, "--dry-run", "-w", "json"])).out);
  expect(dry).toMatchObject({ dryRun: true, revision: dry.bumpRevision + 101 });
  expect(dry.bumpRevision).toBeGreaterThan(1_000_000_000);
  expect(fs.readdirSync(folder)).toEqual(["s.db"]);
  fs.mkdirSync(dataDir);
  const { code, out, err } = await run([...restore, "-", ...words, "-w", "json"], {}, [
    gzipSync(fs.readFileSync(file)),
  ]);
  const { members, clusterId, revision, check } = JSON.parse(out);
  expect(check).toBe(`etcdctl doctor --restored ${clusterId}:${revision}`);
  expect([code, err.split("\n").slice(-2)]).toEqual([0, [`  ${check}`, ""]]);
  expect(revision).toBeGreaterThan(dry.revision);
  expect(members.map(({ name }: { name: string }) => name).sort()).toEqual(["a", "b", "c"]);
  expect(fs.readdirSync(dataDir).sort()).toEqual(["a", "b", "c"]);
  expect(fs.readdirSync(folder).sort()).toEqual(["new", "s.db"]);
  for (const { id, dataDir: memberDir } of members) {
    const verified = JSON.parse((await run(["verify", "--data-dir", memberDir, "-w", "json"])).out);
    expect(verified).toMatchObject({ verdict: "clean", clusterId, memberId: id, revision });
  }
  expect(await run([...restore, file, ...words])).toMatchObject({ code: 1, err: expect.stringMatching(/not empty/) });
}, 120_000);

it("restore --all bumps the revision by --bump-revision if that is given", async () => {
  const { file, words } = snapshot();
  const given = await run([...restore, file, ...words, "--dry-run", "--bump-revision", "5"]);
  expect(given.out).toContain("\nrevision 106 (raised from 101, ");
  const none = await run([...restore, file, ...words, "--dry-run", "--bump-revision", "0"]);
  expect(none.out).toContain("\nrevision 101: the same as in the snapshot\n");
});

it("a restore that bumps the revision leaves out the history, also with the printed commands", async () => {
  const { file, words } = snapshot();
  writeChanges(file, [
    ...Array.from({ length: 50 }, () => ["k", "v".repeat(10_000)] as const),
    ["gone", "1"],
    ["gone"],
  ]);
  const sizeOf = async (...more: string[]) =>
    JSON.parse((await run([...restore, file, ...more, "--dry-run", "-w", "json"])).out).dbSize;
  expect(await sizeOf(...words, "--bump-revision=0")).toBeGreaterThan(500_000);
  expect(await sizeOf(...words)).toBeLessThan(50_000);
  expect(await sizeOf(...words.slice(-2), "--bump-revision=5", "--mark-compacted")).toBeLessThan(50_000);
});

it("restore --print-commands says if it cannot read the snapshot's revision", async () => {
  const { file, words } = snapshot();
  const { code, out, err } = await run([...restore, `${file}.elsewhere`, ...words, "--print-commands"]);
  expect([code, out.match(/--bump-revision \d{11,}/g)?.length]).toEqual([0, 3]);
  expect(err).toContain("its revision is unknown");
});

it("restore --print-commands prints no commands that would fail", async () => {
  const { file, words } = snapshot();
  const print = (...more: string[]) => run([...restore, file, ...words, "--print-commands", ...more]);
  expect(await print("--initial-cluster=a=http://h:1,b=http://h:1")).toMatchObject({ code: 1, out: "" });
  fs.truncateSync(file, 10_000);
  expect(await print()).toMatchObject({ code: 1, out: "" });
});

it("restore --print-commands prints commands that create the same cluster on separate machines", {
  tags: ["slow"],
  timeout: 120_000,
}, async () => {
  const { folder, file, words } = snapshot();
  const printed = await run([...restore, file, ...words, "--print-commands", "-w", "json"]);
  const { commands } = JSON.parse(printed.out) as { commands: { name: string; command: string }[] };
  const clusters = new Set<string>();
  for (const { name, command } of commands) {
    const [, ...args] = command.replace(path.join(folder, "new"), path.join(folder, name)).split(" ");
    expect((await run(args)).code).toBe(0);
    const dataDir = path.join(folder, name);
    clusters.add(JSON.parse((await run(["verify", "--data-dir", dataDir, "-w", "json"])).out).clusterId);
  }
  expect([commands.length, clusters.size]).toEqual([3, 1]);
  const text = (await run([...restore, file, ...words, "--print-commands"])).out;
  expect(text).toContain("\n# on the machine of b:\netcdutl snapshot restore ");
  expect(text).toContain(" --name b --initial-advertise-peer-urls http://127.0.0.1:2,http://127.0.0.1:22 ");
});

it("restore --all refuses wrong arguments and damaged snapshots, and creates nothing", async () => {
  const { folder, file, dataDir, words } = snapshot();
  const cases: [words: readonly string[], code: number, err: RegExp][] = [
    [["--all", "--data-dir", dataDir], 128, /--all requires --initial-cluster/],
    [[...words, "--name", "a"], 128, /--name applies to a single member/],
    [["--print-commands", "--data-dir", dataDir], 128, /--print-commands requires --all/],
    [["--all", "--initial-cluster", "../x=http://127.0.0.1:1", "--data-dir", dataDir], 1, /cannot be the name of a/],
    [["--all", "--initial-cluster", "a=http://h:1,b=http://h:1", "--data-dir", dataDir], 1, /duplicate url/],
  ];
  for (const [more, code, err] of cases) {
    const refused = await run([...restore, file, ...more]);
    expect(refused).toMatchObject({ code, out: "", err: expect.stringMatching(err) });
    expect(refused.err).toMatch(/^Error: .*\n((Usage| {2}try): .*\n)?$/);
  }
  const bytes = fs.readFileSync(file);
  bytes[bytes.indexOf(Buffer.alloc(100, 50))] = 1;
  fs.writeFileSync(file, bytes);
  expect((await run([...restore, file, ...words])).err).toMatch(/^Error: expected sha256 .* salvage .*\n$/);
  writeSnapshot(file, 100);
  // A `new.restoring` folder must not be deleted unless an interrupted restore created it.
  fs.mkdirSync(path.join(folder, "new.restoring", "photos"), { recursive: true });
  expect((await run([...restore, file, ...words])).err).toMatch(
    /^Error: .*new\.restoring contains files that this restore did not create: move or remove it\n$/,
  );
  expect(fs.readdirSync(folder).sort()).toEqual(["new.restoring", "s.db"]);
});

const bundle = fileURLToPath(new URL("../../../../../../dist/etcdutl.cjs", import.meta.url));

describe.skipIf(!fs.existsSync(bundle))("restore --all stopped at any moment", { tags: ["slow"] }, () => {
  const start = (words: readonly string[]): ChildProcess =>
    spawn(process.execPath, [bundle, ...words], { stdio: "ignore" });

  /** Waits until the process has created a file, or has ended. */
  async function until(child: ChildProcess, file: string): Promise<void> {
    while (child.exitCode === null && !fs.existsSync(file)) await new Promise((resolve) => setImmediate(resolve));
  }

  it("leaves all members or none, and succeeds when repeated", async () => {
    const { folder, file, dataDir, words } = snapshot(20_000);
    const packed = `${file}.gz`;
    fs.writeFileSync(packed, gzipSync(fs.readFileSync(file)));
    const unfinished = path.join(folder, "new.restoring");
    const moments = [path.join(unfinished, "a", "member.tmp"), path.join(unfinished, "b", "member"), dataDir];
    for (const moment of moments) {
      fs.rmSync(dataDir, { recursive: true, force: true });
      const killed = start([...restore, packed, ...words]);
      await until(killed, moment);
      killed.kill("SIGKILL");
      if (killed.exitCode === null && killed.signalCode === null) await once(killed, "exit");
      if (!fs.existsSync(dataDir))
        expect(await run([...restore, packed, ...words])).toMatchObject({
          err: expect.stringMatching(
            /^Current keys .*\nWhen all members run.*\n {2}etcdctl doctor --restored .*\n.*\n$/,
          ),
          code: 0,
        });
      expect(fs.readdirSync(folder).sort()).toEqual(["new", "s.db", "s.db.gz"]);
      expect((await run(["inspect", ...["a", "b", "c"].map((name) => path.join(dataDir, name))])).out).toContain(
        "These are 3 of the 3 voting members",
      );
    }
  }, 300_000);

  it("removes its output after SIGINT", async () => {
    const { folder, file, dataDir, words } = snapshot(20_000);
    const child = start([...restore, file, ...words]);
    await until(child, path.join(folder, "new.restoring", "a", "member.tmp"));
    child.kill("SIGINT");
    const [code] = child.exitCode === null ? await once(child, "exit") : [child.exitCode];
    // It may have finished before the signal.
    expect([code, fs.existsSync(dataDir)]).toEqual(code === 130 ? [130, false] : [0, true]);
    expect(fs.existsSync(path.join(folder, "new.restoring"))).toBe(false);
  }, 300_000);
});
