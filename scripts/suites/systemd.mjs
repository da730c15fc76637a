// Tries the units in deploy/ under real systemd: boots Debian in qemu without a network, and follows the manual there.
// Needs root on Debian for x64, the packages debootstrap, e2fsprogs and qemu-system-x86, and `minio` on the PATH.
//
//   npm run systemd [-- SCENARIO...]    upgrade, debian or disks; by default all
//     --debian DIR                      keeps the installed Debian in this folder, for the next run
// @ts-check
import path from "node:path";
import { exitOnSignals, importSource, parseCommandLine, selectScenarios } from "../command-line.mjs";
import { ensure } from "../ensure.mjs";

const { values, positionals } = parseCommandLine(import.meta.url, {
  allowPositionals: true,
  options: { debian: { type: "string" } },
});
ensure();
exitOnSignals();
const { runTrial, SCENARIOS } = await importSource("test/e2e/systemd/run.ts");
process.exit(
  (await runTrial(selectScenarios(positionals, SCENARIOS), values.debian && path.resolve(String(values.debian))))
    ? 0
    : 1,
);
