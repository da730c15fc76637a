// Times `etcdctl cluster` on three etcd members with TLS, beside the same jobs done with ssh and etcd's own tools.
// The hosts have a real sshd, and a script in the place of systemd. Needs root, ssh, sshd, sudo and 12 GB of disk.
//
//   node bench/cluster/run.ts --peer DIR    DIR contains the real etcd, etcdctl and etcdutl
//     --data DIR                            keeps the data sets for later runs
//     --only REGEX                          selects rows by their names
//     --rounds N                            runs of each job; 1 by default
import path from "node:path";
import { exitOnSignals, exitWithUsageError, importSource, parseCommandLine } from "../../scripts/command-line.mjs";
import { ensure } from "../../scripts/ensure.mjs";

const { values } = parseCommandLine(import.meta.url, {
  options: {
    peer: { type: "string" },
    data: { type: "string" },
    only: { type: "string", default: "" },
    rounds: { type: "integer", default: 1 },
  },
});
process.env["ETCD_REAL_BIN"] = path.resolve(
  String(values["peer"] ?? exitWithUsageError("--peer DIR is required; see --help")),
);
ensure();
exitOnSignals();
const { measure } = await importSource("bench/cluster/main.ts");
await measure(values);
