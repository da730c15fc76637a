// Runs every reading command beside the real etcd while a second client writes, and on its snapshot and backup. Prints
// the time, the second client's waits, the member's CPU time, and the command's memory and temporary files. Linux only.
//
//   node bench/sources/run.mjs --peer DIR [--megabytes 100] [--data DIR] [--parts cluster,cpu,stored,day,rescue,catch-up]
//     --peer DIR       the real etcd, etcdctl and etcdutl
//     --megabytes N    size of the production-shaped data set
//     --data DIR       keeps the data set for later runs
//     --only TEXT      run only the commands that contain this text
//     --bin DIR        measure the tools of another build
// @ts-check
import { exitOnSignals, importSource, parseCommandLine } from "../../scripts/command-line.mjs";
import { ensure } from "../../scripts/ensure.mjs";

const { values } = parseCommandLine(import.meta.url, {
  options: {
    peer: { type: "string" },
    megabytes: { type: "integer" },
    data: { type: "string" },
    parts: { type: "string" },
    only: { type: "string" },
    bin: { type: "string" },
  },
});
ensure();
exitOnSignals();
const { measure } = await importSource("bench/sources/main.ts");
await measure(values);
