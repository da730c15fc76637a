import fs from "node:fs";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { expect, it, onTestFinished, vi } from "vitest";
import { run, temporaryFolder, writeChanges, writeSnapshot } from "../../testing/harness.ts";

it.each([
  ["no source", "@/new.db"],
  ["two sources", "@/new.db --from=@/s.db --data-dir=@"],
  ["a restore point of a data directory", "@/new.db --data-dir=@ --rev=2"],
  ["a restore point of a file", "@/new.db --from=@/s.db --rev=2"],
  ["standard output for --from", "- --from=@/s.db"],
  ["its source as the new file", "@/./s.db --from=@/s.db"],
])("snapshot save refuses %s", async (_, line) => {
  const folder = temporaryFolder();
  writeSnapshot(`${folder}/s.db`, 1);
  const words = line.split(" ").map((word) => word.replace("@", folder));
  expect(await run(["snapshot", "save", ...words])).toMatchObject({ code: 128, out: "" });
  expect(fs.readdirSync(folder)).toEqual(["s.db"]);
});

function snapshotWith(keys: number, pack: (bytes: Buffer) => Buffer = gzipSync) {
  const file = `${temporaryFolder()}/source.db`;
  writeSnapshot(file, keys);
  return { file, packed: pack(fs.readFileSync(file)) };
}

it("snapshot save keeps an earlier file that has a later revision", async () => {
  const folder = temporaryFolder();
  const save = (keys: number) => run(["snapshot", "save", `${folder}/s.db`, "--from", snapshotWith(keys).file]);
  for (const keys of [4, 5])
    expect(await save(keys)).toMatchObject({ code: 0, err: expect.not.stringContaining("Warning") });
  expect(await save(1)).toMatchObject({ code: 0, err: expect.stringContaining("it has revision 6") });

  const statuses = fs.readdirSync(folder).map((name) => run(["snapshot", "status", `${folder}/${name}`, "-w=json"]));
  expect((await Promise.all(statuses)).map(({ out }) => JSON.parse(out).revision)).toEqual([2, 6]);
});

it.each([
  [[1], 1],
  [[], 2],
])("snapshot save from a new member whose cluster has removed %j leaves %d files", async (removedIds, count) => {
  const [folder, source] = [temporaryFolder(), `${temporaryFolder()}/source.db`];
  const member = { name: "m", peerURLs: ["http://m:2380"] };
  writeChanges(`${folder}/s.db`, [["key", "value"]], [{ ...member, id: 1 }]);
  writeChanges(source, [["key", "value"]], [{ ...member, id: 2 }], removedIds);
  expect((await run(["snapshot", "save", `${folder}/s.db`, "--from", source])).code).toBe(0);
  expect(fs.readdirSync(folder)).toHaveLength(count);
});

it("snapshot save reads an earlier gzip file even if TMPDIR is unusable", async () => {
  const folder = temporaryFolder();
  const later = snapshotWith(5).packed;
  fs.writeFileSync(`${folder}/s.gz`, snapshotWith(4).packed);
  for (const name of ["TMPDIR", "TEMP"]) vi.stubEnv(name, `${folder}/missing`);
  onTestFinished(() => void vi.unstubAllEnvs());
  const result = await run(["snapshot", "save", `${folder}/s.gz`, "--from", "-"], {}, [later]);
  expect([result, fs.readdirSync(folder)]).toEqual([{ code: 0, out: "", err: "" }, ["s.gz"]]);
});

it.each([
  ["s.gz", gzipSync],
  ["s.zst", zstdCompressSync],
])("snapshot save stores compressed standard input as %s, if it is whole, by the same rule", async (target, pack) => {
  const folder = temporaryFolder();
  const save = (input: Buffer) => run(["snapshot", "save", `${folder}/${target}`, "--from", "-"], {}, [input]);
  const stored = () => fs.readdirSync(folder).map((name) => fs.readFileSync(`${folder}/${name}`));
  const packedWith = (keys: number) => snapshotWith(keys, pack).packed;
  const [wiped, first, second] = [packedWith(1), packedWith(4), packedWith(5)];
  for (const input of [first, second]) expect(await save(input)).toEqual({ code: 0, out: "", err: "" });

  const wrongHash = pack(fs.readFileSync(snapshotWith(9).file).fill(0, 9000, 9001).fill(1, 9001, 9002));
  for (const input of [second.subarray(0, -4), wrongHash, Buffer.alloc(0)]) expect((await save(input)).code).toBe(1);
  expect(stored()).toEqual([second]);

  expect(await save(wiped)).toMatchObject({ code: 0, err: expect.stringContaining("is kept as") });
  expect(stored()).toEqual([wiped, second]);
});

it.each([
  ["gzip", "s.db", gzipSync, false],
  ["gzip", "s.zst", gzipSync, true],
  ["a plain snapshot", "s.gz", (bytes: Buffer) => bytes, true],
])("snapshot save stores %s as a plain %s, and tells if that name misleads", async (_, name, pack, isNoted) => {
  const file = `${temporaryFolder()}/${name}`;
  const { code, err } = await run(["snapshot", "save", file, "--from", "-"], {}, [snapshotWith(3, pack).packed]);
  expect([code, err.includes("is not compressed")]).toEqual([0, isNoted]);
  expect(fs.readFileSync(file).toString("hex", 16, 20)).toBe("edda0ced");
});
