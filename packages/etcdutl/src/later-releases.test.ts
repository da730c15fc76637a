import path from "node:path";
import { lockMemberDatabase } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { run, temporaryFolder, writeSnapshot } from "./testing/harness.ts";

async function restored(...flags: string[]) {
  const folder = temporaryFolder();
  const [file, dataDir] = [path.join(folder, "backup.db"), path.join(folder, "data")];
  writeSnapshot(file, 10);
  expect((await run(["snapshot", "restore", file, "--data-dir", dataDir, "--skip-hash-check", ...flags])).code).toBe(0);
  return { folder, dataDir };
}

it.each(["bbolt", "lmdb"])(
  "%s: snapshot status shows the version that migrate has set, and none for 3.5",
  async (kind) => {
    const { dataDir } = await restored("--backend", kind);
    const file = path.join(dataDir, "member", "snap", kind === "lmdb" ? "db.lmdb" : "db");
    const status = async (format: string) => (await run(["snapshot", "status", file, "-w", format])).out;
    const migrate = async (version: string) =>
      expect((await run(["migrate", "--data-dir", dataDir, "--target-version", version])).code).toBe(0);
    await migrate("3.7");
    expect(await status("simple")).toMatch(/^\w+, 11, 10, [\d.]+ .?B, 3\.7\.0\n$/);
    expect(await status("fields")).toMatch(/\n"Version" : 3\.7\.0\n$/);
    expect(await status("table")).toMatch(/TOTAL SIZE \| VERSION \|\n.*\n.*\| +3\.7\.0 \|/);
    await migrate("3.6");
    expect(JSON.parse(await status("json"))).toMatchObject({ revision: 11, totalKey: 10, version: "3.6.0" });
    await migrate("3.5");
    expect(JSON.parse(await status("json"))).not.toHaveProperty("version");
    expect(JSON.parse(await status("json")).totalKey).toBeGreaterThan(10);
    expect(await status("simple")).toMatch(/B\n$/);
  },
);

it("--timeout tells a pipe that it waits, unless etcd's tool has the command", async () => {
  const { dataDir } = await restored();
  await using _lock = await lockMemberDatabase(dataDir);
  expect((await run(["verify", dataDir, "--timeout=50ms"])).err).toMatch(/^Waiting: /);
  expect((await run(["defrag", "--data-dir", dataDir, "--timeout=50ms"])).err).not.toContain("Waiting: ");
});

it("--timeout waits for a data directory in use, and then gives the usual error", async () => {
  const { dataDir } = await restored();
  const defrag = (...flags: string[]) => run(["defrag", "--data-dir", dataDir, ...flags], {}, [], true);
  const lock = await lockMemberDatabase(dataDir);
  const waiting = defrag("--timeout=0");
  expect(await defrag()).toMatchObject({ code: 1, err: expect.stringMatching(/^\S*Error:.* in use/) });
  const late = await Promise.race([defrag("--timeout=50ms"), waiting]);
  expect(late).toMatchObject({ code: 1, err: expect.stringMatching(/^Waiting: .* in use.*\n\S*Error:.* in use/) });
  expect(await defrag("--timeout=-1s")).toMatchObject({ code: 128 });
  await lock[Symbol.asyncDispose]();
  expect(await waiting).toMatchObject({ code: 0, err: expect.stringMatching(/^Waiting: /) });
});
