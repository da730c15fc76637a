import path from "node:path";
import { expect, it } from "vitest";
import { run, temporaryFolder, writeSnapshot } from "../testing/harness.ts";

const CLUSTER = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3";

async function restoreAll(cluster: string, ...flags: string[]) {
  const folder = temporaryFolder();
  const [file, dataDir] = [path.join(folder, "s.db"), path.join(folder, "all")];
  writeSnapshot(file, 10);
  const words = ["snapshot", "restore", file, "--all", `--initial-cluster=${cluster}`, `--data-dir=${dataDir}`];
  return { folder, dataDir, ...(await run([...words, ...flags])) };
}

it("the first restore command of salvage restores the member, and the second is for all machines", async () => {
  const { folder, dataDir } = await restoreAll(CLUSTER);
  const member = path.join(dataDir, "a");
  const { next } = JSON.parse((await run(["salvage", member, `--output=${folder}/out.db`, "-w", "json"])).out);
  const [first, second] = next
    .flatMap(({ commands }: { commands: string[] }) => commands)
    .filter((command: string) => command.includes("snapshot restore"));
  expect(second).toMatch(/ --print-commands$/);
  expect(await run(first.split(" ").slice(1))).toMatchObject({ code: 0, out: expect.stringContaining("Restored ") });
  const { voters } = JSON.parse((await run(["inspect", member, "-w", "json"])).out);
  expect(voters).toMatchObject([{ name: "a" }]);
}, 120_000);

it("restore --all with a typed token says how to get equal members from several runs", async () => {
  const flags = ["--initial-cluster-token=fixed", "-w", "json"];
  const first = await restoreAll(CLUSTER, ...flags);
  const [advice = ""] = /--bump-revision \d+/.exec(first.err) ?? [];
  const second = await restoreAll(CLUSTER, ...flags, ...advice.split(" "));
  const { clusterId, revision } = JSON.parse(first.out);
  expect(JSON.parse(second.out)).toMatchObject({ clusterId, revision });
  expect(second.err).toBe("");
  expect((await restoreAll("a=http://127.0.0.1:1", ...flags)).err).toBe("");
}, 120_000);
