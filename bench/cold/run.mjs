// Measures the tools on aged files that are not in memory, on a disk with the limits of a standard cloud volume.
// It also compares the CPU time of reading a snapshot's keys with that of etcd's restore, start and `get`.
// Needs root, cgroups of version 1, losetup, mkfs.ext4, and 8 GB of disk.
//
//   node bench/cold/run.mjs --peer DIR    DIR contains the real etcd, etcdctl and etcdutl
//     --before DIR                        also measure an earlier build, and compare it with the files in memory
//     --data DIR                          keeps the data sets for later runs
//     --only REGEX                        selects rows by their names
//     --rounds N                          at most so many runs of each job; 3 by default
//     --seconds N                         a job is not repeated once it has run for so long; 8 by default
// @ts-check
import { exitOnSignals, exitWithUsageError, importSource, parseCommandLine } from "../../scripts/command-line.mjs";
import { ensure } from "../../scripts/ensure.mjs";

const { values } = parseCommandLine(import.meta.url, {
  options: {
    peer: { type: "string" },
    before: { type: "string" },
    data: { type: "string" },
    only: { type: "string", default: "" },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "8" },
  },
});
if (values["peer"] === undefined) exitWithUsageError("--peer DIR is required; see --help");
if (process.getuid?.() !== 0) exitWithUsageError("this benchmark needs root, because it mounts a disk of its own");
ensure();
exitOnSignals();
const { measure } = await importSource("bench/cold/main.ts");
await measure(values);
