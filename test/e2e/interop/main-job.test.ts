import { it, vi } from "vitest";
import { runInCmd } from "../harness/cmd.ts";
import { ourBin, realBin } from "../harness/processes.ts";
import { mainJob } from "./main-job.ts";

const real = realBin ?? "";
const isWindows = process.platform === "win32";
const tools = { tools: ourBin, isBrief: process.env["ETCD_TS_LEVEL"] === "quick", ...(isWindows && { cmd: runInCmd }) };
vi.setConfig({ testTimeout: 600_000 });

it("the main job works with our tools on our server", () => mainJob({ ...tools, server: ourBin, isSingle: isWindows }));

it.skipIf(!real)("the main job works with our tools on etcd", () =>
  mainJob({ ...tools, server: real, isLikeKubeadm: !tools.isBrief }),
);

it.for(["3.6", "3.7"])("the main job works with our tools on etcd %s", (version, { skip }) => {
  const variable = `ETCD_REAL_${version.replace(".", "")}_BIN`;
  const server = process.env[variable] ?? "";
  skip(server === "", `needs ${variable}`);
  return mainJob({ ...tools, server, isLikeKubeadm: true });
});
