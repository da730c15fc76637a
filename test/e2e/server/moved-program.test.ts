import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { metricOf } from "../harness/auto-defrag.ts";
import { httpRequest, Member, repoRoot, temporaryFolder, until } from "../harness/processes.ts";

test("/health fails while the folder of the running program is gone, and the probes do not", async () => {
  using folder = temporaryFolder("moved-program");
  const [installed, moved] = [path.join(folder.path, "installed"), path.join(folder.path, "moved")];
  for (const name of ["bin", "dist"])
    fs.cpSync(path.join(repoRoot, name), path.join(installed, name), { recursive: true, dereference: true });
  fs.symlinkSync(path.join(repoRoot, "node_modules"), path.join(installed, "node_modules"));
  const bin = path.join(installed, "bin");
  await using member = await Member.start({ dataDir: path.join(folder.path, "data"), bin });
  const ask = (route: string) => httpRequest(`${member.clientUrl}${route}`, { timeout: 30_000 });
  const commits = () => metricOf(member, "etcd_disk_backend_commit_duration_seconds_count");
  await until("the thread that commits has loaded its code", async () => (await commits()) > 0);
  fs.renameSync(installed, moved);
  expect(await ask("/health")).toEqual({ status: 503, text: expect.stringContaining("moved or deleted while it ran") });
  for (const route of ["/health?serializable=true", "/health?exclude=PROGRAM", "/livez", "/readyz"])
    expect([route, (await ask(route)).status]).toEqual([route, 200]);
  fs.renameSync(moved, installed);
  expect((await ask("/health")).status).toBe(200);
});
