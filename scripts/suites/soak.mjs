// Runs the long versions of the cluster tests in test/e2e: real processes under load, with faults.
//
//   npm run soak                                  all scenarios in full length
//   npm run soak -- kills links [--rounds N]      only these scenarios, with N rounds each
//   npm run soak -- kills --election-ms 500       with another election timeout (default 1000)
//   npm run soak -- robustness [--seed N]         random faults; checks linearizability and that no watch misses events
//   npm run soak -- slow                          slow disks and links; no lease may end, and no lock have two holders
//   npm run soak -- snapshots [--seed N]          kills members while they send and receive snapshots
//   npm run soak -- flips [--seed N]              changes bytes of a stopped member's database; none may be served
//   npm run soak -- damage [--seed N]             damages a database during a second fault; writes must go on
//   npm run soak -- failpoints [--only REGEX]     kills a member at each failpoint, in each role
//   npm run soak -- pages [--megabytes N]         strains LMDB's list of free pages, with that much data (default 20)
//   npm run soak -- year backup-month             lets months pass quickly; memory and files must stay bounded
//   npm run soak -- lag [--entries N] [--value-bytes N]    size of the follower's lag (default 200,000 and 5,120)
//
// Scenarios with mixed clusters need ETCD_REAL_BIN, a folder with the original etcd, etcdctl and etcdutl; without it,
// they are skipped. Exit code 1 if a check has failed.
//
//   npm run soak -- --help                        prints this
import path from "node:path";
import { exitOnSignals, importSource, parseCommandLine, selectScenarios } from "../command-line.mjs";
import { ensure, root } from "../ensure.mjs";

const { values, positionals } = parseCommandLine(import.meta.url, {
  allowPositionals: true,
  options: {
    rounds: { type: "integer" },
    "election-ms": { type: "integer", default: 1000 },
    seed: { type: "integer" },
    only: { type: "string", default: "" },
    megabytes: { type: "integer", default: 20 },
    entries: { type: "integer", default: 200000 },
    "value-bytes": { type: "integer", default: 5120 },
  },
});

ensure();
process.env.ETCD_TEST_BIN ??= path.join(root, "bin");
const { runSoaks, soaks } = await importSource("test/e2e/harness/soak.ts");
exitOnSignals();
const hasPassed = await runSoaks({
  scenarios: selectScenarios(positionals, soaks),
  rounds: values.rounds,
  electionMs: values["election-ms"],
  only: new RegExp(values.only),
  seed: values.seed ?? Math.floor(Math.random() * 1e9),
  megabytes: values.megabytes,
  entries: values.entries,
  valueBytes: values["value-bytes"],
  print: console.log,
});
process.exit(hasPassed ? 0 : 1);
