import { it, vi } from "vitest";
import { ourBin, realBin } from "../harness/processes.ts";
import { mainJob } from "./main-job.ts";

const real = realBin ?? "";
vi.setConfig({ testTimeout: 600_000 });

it("the main job works with our tools on our server", () => mainJob({ tools: ourBin, server: ourBin }));

it.skipIf(!real)("the main job works with our tools on etcd", () => mainJob({ tools: ourBin, server: real }));
