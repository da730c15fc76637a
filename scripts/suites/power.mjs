// Tests power cuts and disk faults: cuts the power of members at random moments, lets their disks fail, and checks that
// no acknowledged write is lost. Requires Linux with /dev/fuse, a C compiler, pkg-config and libfuse3 (Debian: gcc
// pkg-config libfuse3-dev fuse3).
//
//   npm run power                                 all scenarios with 100 cuts each
//   npm run power -- member cluster [--cuts N]    only these scenarios, with N cuts each
//   npm run power -- --list                       prints the scenarios
//   npm run power -- faults faults-of-three       only I/O errors and full disks
//   npm run power -- salvage --cuts 200           a stock etcd whose disk ignores syncs; needs ETCD_REAL_BIN
//   npm run power -- --seed N                     the same cuts on new recordings
//   npm run power -- member --seed N --cut N --recording DIR    one cut of a recording kept after a failure
//   npm run power -- --unsafe-no-fsync            members that do not sync; must lose writes
//
// Members run on a file system that records their writes and syncs. For each cut, their disks are rebuilt as the power
// cut would have left them; the members must then start, serve requests and have every acknowledged write. The exit
// code is 1 otherwise.
//
//   npm run power -- --help                       prints this
import {
  exitOnSignals,
  exitWithUsageError,
  importSource,
  parseCommandLine,
  selectScenarios,
} from "../command-line.mjs";
import { ensure } from "../ensure.mjs";

const { values, positionals } = parseCommandLine(import.meta.url, {
  allowPositionals: true,
  options: {
    list: { type: "boolean", default: false },
    cuts: { type: "integer", default: 100 },
    seed: { type: "integer" },
    cut: { type: "integer" },
    recording: { type: "string" },
    "unsafe-no-fsync": { type: "boolean", default: false },
  },
});

ensure();
const { runPower, scenarios, mountUnsupportedReason } = await importSource("test/e2e/power/run.ts");
if (values.list) {
  for (const [name, { about }] of Object.entries(scenarios)) process.stdout.write(`${name.padEnd(22)}${about}\n`);
  process.exit(0);
}

exitOnSignals();
const problem = mountUnsupportedReason();
if (problem) exitWithUsageError(problem);
const hasPassed = await runPower(selectScenarios(positionals, scenarios), {
  cuts: values.cuts,
  seed: values.seed ?? Math.floor(Math.random() * 1e9),
  cut: values.cut,
  recording: values.recording,
  flags: values["unsafe-no-fsync"] ? ["--unsafe-no-fsync"] : [],
  print: console.log,
});
process.exit(hasPassed ? 0 : 1);
