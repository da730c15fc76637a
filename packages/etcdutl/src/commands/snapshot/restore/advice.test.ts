import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { run, temporaryFolder, writeSnapshot } from "../../../testing/harness.ts";

function staged() {
  const folder = temporaryFolder();
  const [file, dataDir] = [path.join(folder, "s.db"), path.join(folder, "d")];
  writeSnapshot(file, 3);
  const words = ["snapshot", "restore", file, `--data-dir=${dataDir}`];
  const typed = (...more: string[]) => run([...words, ...more], { NO_COLOR: "1" }, [], true);
  return { folder, file, dataDir, words, typed };
}

it.for([
  ["--name=a"],
  ["--bump-revision=1000"],
  ["--initial-advertise-peer-urls=http://127.0.0.1:1"],
  ["--name=a", "--initial-cluster=a=http://127.0.0.1:1"],
])("a restore that fails with %s prints a command that works, only on a terminal", async (flags) => {
  const { words, typed } = staged();
  expect((await run([...words, ...flags])).err).toMatch(/^Error: .*\n$/);
  const [, advised] = /try: etcdutl (.*?)(?: {2}#.*)?\n$/.exec((await typed(...flags)).err)!;
  expect(await run(advised!.split(" "))).toMatchObject({ code: 0 });
});

it("a restore names its revision and the next step, and tells a used directory from an unreadable one", async () => {
  const { dataDir, typed } = staged();
  const { err } = await typed();
  expect(err).not.toContain("database takes ");
  expect(err).toContain(
    `Restored revision 4 into ${dataDir}.\nStart the member with its usual settings, and: etcd --data-dir=${dataDir}\n`,
  );
  const [, advised] = /try: etcdutl (.* --replace) {2}#/.exec((await typed()).err)!;
  expect(await run(advised!.split(" "))).toMatchObject({ code: 0, out: expect.stringContaining("The old data is in") });
  fs.rmSync(dataDir, { recursive: true });
  fs.writeFileSync(dataDir, "");
  expect((await typed()).err).toMatch(/try: another --data-dir: this one cannot be read \(.*not a directory\)/);
});

it("a restore into the default member prints the command that keeps the snapshot's members", async () => {
  const { folder, file, dataDir, words } = staged();
  const cluster = "a=http://127.0.0.1:1,b=http://127.0.0.1:2";
  expect((await run([...words, "--all", `--initial-cluster=${cluster}`])).out).toMatch(/^restored 2 members/);
  await run(["snapshot", "save", `${file}2`, `--data-dir=${dataDir}/a`]);
  const { code, err } = await run(["snapshot", "restore", `${file}2`, `--data-dir=${folder}/one`]);
  expect(code).toBe(0);
  expect(err).toContain(
    `\n  etcdutl snapshot restore ${file}2 --data-dir=restored --all --initial-cluster=${cluster}\n`,
  );
});
