// The commands, for a snapshot with a right sha256 and a row on which etcd would not start.
import fs from "node:fs";
import { gzipSync } from "node:zlib";
import { encodeKeyValue, revisionKey } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { type Row, run, temporaryFolder, writeRows } from "../../testing/harness.ts";

/** Writes a snapshot whose last revision is this one. */
function snapshotAt(revision: number, state: "intact" | "damaged"): string {
  const file = `${temporaryFolder()}/s.db`;
  const rowAt = (main: number): Row => {
    const fields = { createRevision: main, modRevision: main, version: 1, lease: 0n };
    return [revisionKey(main, 0), encodeKeyValue({ ...fields, key: Buffer.from(`k${main}`), value: Buffer.of(1) })];
  };
  writeRows(file, [state === "intact" ? rowAt(2) : [revisionKey(2, 0), Buffer.of(0, 0)], rowAt(revision)]);
  return file;
}

const MEMBER = "--initial-cluster=default=http://localhost:2380";

it.each([
  "status",
  "restore --data-dir=@/new",
  "restore --data-dir=@/new --dry-run",
  `restore --data-dir=@/new --all ${MEMBER}`,
  `restore --data-dir=@/new --replace --dry-run ${MEMBER}`,
  `restore --data-dir=@/new --replace --skip-hash-check ${MEMBER}`,
])("snapshot %s fails for a fatal row, prints the salvage, and writes nothing", async (line) => {
  const folder = temporaryFolder();
  const file = snapshotAt(3, "damaged");
  const { code, out, err } = await run(["snapshot", ...line.split(" ").map((word) => word.replace("@", folder)), file]);
  expect([code, out, fs.readdirSync(folder)]).toEqual([1, "", []]);
  expect(err).toContain(`${file} is damaged, and etcd would not start on it: revision 2`);
  expect(err).toContain(`\`etcdutl salvage ${file} --output salvaged.db\``);
});

it("snapshot restore --replace leaves the old member in place if the snapshot has a fatal row", async () => {
  const dataDir = `${temporaryFolder()}/data`;
  await run(["snapshot", "restore", snapshotAt(3, "intact"), `--data-dir=${dataDir}`]);
  const state = () => [fs.readdirSync(dataDir), fs.statSync(`${dataDir}/member/snap/db`).ino];
  const before = state();

  const { err } = await run(["snapshot", "restore", snapshotAt(4, "damaged"), `--data-dir=${dataDir}`, "--replace"]);
  expect([err, state()]).toEqual([expect.stringContaining("etcd would not start"), before]);
});

it.each(["s.db", "s.gz"])("snapshot save stores a fatal row in %s, and keeps the last intact file", async (name) => {
  const folder = temporaryFolder();
  const save = (source: string) =>
    run(["snapshot", "save", `${folder}/${name}`, "--from", "-"], {}, [gzipSync(fs.readFileSync(source))]);
  expect((await save(snapshotAt(3, "intact"))).err).not.toContain("Warning");

  const first = await save(snapshotAt(4, "damaged"));
  expect(first).toMatchObject({ code: 0, err: expect.stringMatching(/would not start.*\n.*is kept as/) });
  expect(first.err).toContain(`\`etcdutl salvage ${folder}/${name} --output salvaged.db\``);
  const second = await save(snapshotAt(5, "damaged"));
  expect(second).toMatchObject({ code: 0, err: expect.stringContaining("would not start") });

  const statuses = fs.readdirSync(folder).map((each) => run(["snapshot", "status", `${folder}/${each}`]));
  expect(await Promise.all(statuses)).toMatchObject([{ code: 1 }, { code: 0, out: expect.stringContaining(", 3, ") }]);
});

it("snapshot save keeps an earlier file with a fatal row if that has a later revision", async () => {
  const folder = temporaryFolder();
  fs.copyFileSync(snapshotAt(9, "damaged"), `${folder}/s.db`);
  const { err } = await run(["snapshot", "save", `${folder}/s.db`, "--from", snapshotAt(4, "damaged")]);
  expect(err).toContain("because it has revision 9");
});
