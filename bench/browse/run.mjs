// Measures `etcdctl ls /` over a million keys in 20 folders, against a `get` of one key.
//
//   node bench/browse/run.mjs [--peer DIR] [--before DIR]
//     --peer DIR      also measure on the real etcd in DIR
//     --before DIR    also time `get` with the etcdctl of an earlier build in DIR
// @ts-check
import { exitOnSignals, importSource, parseCommandLine } from "../../scripts/command-line.mjs";
import { ensure } from "../../scripts/ensure.mjs";

const { values } = parseCommandLine(import.meta.url, {
  options: { peer: { type: "string" }, before: { type: "string" } },
});
ensure();
exitOnSignals();
const { measure } = await importSource("bench/browse/main.ts");
await measure(values);
