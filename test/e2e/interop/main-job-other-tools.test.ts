import { execFileSync } from "node:child_process";
import { it, vi } from "vitest";
import { ourBin, realBin, temporaryFolder } from "../harness/processes.ts";
import { archive, installFromDeb, installFromGit, installFromNpm, isGitCheckout } from "./installs.ts";
import { mainJob } from "./main-job.ts";

const real = realBin ?? "";
vi.setConfig({ testTimeout: 600_000 });

it.skipIf(!real)("the main job works with etcd's tools on our server", () => mainJob({ tools: real, server: ourBin }));

it.skipIf(!real || !archive)("the main job works with the archive's tools on etcd", async () => {
  using folder = temporaryFolder("unpacked");
  execFileSync("tar", ["-xzf", `${archive}`, "--strip-components=1", "-C", folder.path]);
  await mainJob({ tools: folder.path, server: real, isBrief: true });
});

it.for([
  ["npm package", installFromNpm, real],
  ["git URL", installFromGit, real && isGitCheckout],
  [".deb", installFromDeb, real && archive],
] as const)("the main job works with the tools of the %s on etcd", async ([, install, canRun], { skip }) => {
  skip(!canRun);
  using folder = temporaryFolder("install");
  await mainJob({ tools: install(folder.path), suffix: "-ts", server: real, isBrief: true });
});
