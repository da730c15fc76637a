// Measures continuous backup: delay and memory at 5,000 writes a second, and the time to restore many changes. Linux only.
//
//   node bench/backup/run.mjs [--peer DIR]    DIR contains the real etcd
// @ts-check
import { exitOnSignals, importSource, parseCommandLine } from "../../scripts/command-line.mjs";
import { ensure } from "../../scripts/ensure.mjs";

const { values } = parseCommandLine(import.meta.url, { options: { peer: { type: "string" } } });
ensure();
exitOnSignals();
const { measure } = await importSource("bench/backup/main.ts");
await measure(values["peer"]);
