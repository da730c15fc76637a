import { it, vi } from "vitest";
import { runInCmd } from "../harness/cmd.ts";
import { ourBin, realBin } from "../harness/processes.ts";
import { mainJob } from "./main-job.ts";

const real = realBin ?? "";
const isWindows = process.platform === "win32";
const tools = { tools: ourBin, isBrief: process.env["ETCD_TS_LEVEL"] === "quick", ...(isWindows && { cmd: runInCmd }) };
vi.setConfig({ testTimeout: 600_000 });

it("the main job works with our tools on our server", () => mainJob({ ...tools, server: ourBin, isSingle: isWindows }));

it.skipIf(!real)("the main job works with our tools on etcd", () => mainJob({ ...tools, server: real }));
