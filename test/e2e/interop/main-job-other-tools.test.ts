import { execFileSync } from "node:child_process";
import { it, vi } from "vitest";
import { ourBin, realBin, temporaryFolder } from "../harness/processes.ts";
import { mainJob } from "./main-job.ts";

const archive = process.env["ETCD_TS_ARCHIVE"];
const real = realBin ?? "";
vi.setConfig({ testTimeout: 600_000 });

it.skipIf(!real)("the main job works with etcd's tools on our server", () => mainJob({ tools: real, server: ourBin }));

it.skipIf(!real || !archive)("the main job works with the archive's tools on etcd", async () => {
  using folder = temporaryFolder("unpacked");
  execFileSync("tar", ["-xzf", `${archive}`, "--strip-components=1", "-C", folder.path]);
  await mainJob({ tools: folder.path, server: real });
});
