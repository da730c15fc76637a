// Runs several hundred command lines with two versions of etcdctl, each against new servers of the same kind, and
// prints all differences in standard output, standard error and exit code. Log lines are compared as normalized text.
//
//   node scripts/compare-etcdctl.mjs --real DIR [--ours DIR] [--server-bin DIR] [--only REGEX] [--list] [-v]
//
// --real names the folder with the real etcd and etcdctl; --ours defaults to bin/ of this checkout, --server-bin to the
// --real folder. Random values (ports, temporary paths, times, durations, lease IDs) are normalized. In help texts,
// only section titles, command names, and names and defaults of flags are compared. The last line is
// `N compared, N different`. The scenarios are the text files in compare-etcdctl/; scenario.mjs explains them.
import fs from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { parseScenario } from "./compare-etcdctl/scenario.mjs";
import { Runner } from "./compare-etcdctl/runner.mjs";
import { root } from "./ensure.mjs";

const { values: options } = parseArgs({
  options: {
    real: { type: "string", default: process.env.ETCD_REAL_BIN ?? "" },
    ours: { type: "string", default: path.join(root, "bin") },
    "server-bin": { type: "string" },
    only: { type: "string", default: "" },
    list: { type: "boolean", default: false },
    verbose: { type: "boolean", short: "v", default: false },
  },
});
if (options.real === "") {
  console.error("--real DIR (or ETCD_REAL_BIN) must name a folder with the real etcd and etcdctl");
  process.exit(2);
}
const probe = path.resolve(options.real, "etcdctl");
const etcd = path.resolve(options["server-bin"] ?? options.real, "etcd");

const folder = path.join(root, "scripts", "compare-etcdctl");
const scenarios = fs
  .readdirSync(folder)
  .filter((file) => file.endsWith(".txt"))
  .map((file) => ({
    name: path.parse(file).name,
    steps: parseScenario(fs.readFileSync(path.join(folder, file), "utf8")),
  }))
  .filter(({ name }) => new RegExp(options.only).test(name));

let compared = 0;
let different = 0;
let runners = [];
const closeRunners = () => Promise.all(runners.map((runner) => runner[Symbol.asyncDispose]()));
for (const signal of ["SIGINT", "SIGTERM"]) {
  process.once(signal, () => void closeRunners().finally(() => process.exit(130)));
}
for (const { name, steps } of scenarios) {
  if (options.list) {
    console.log(`${name} (${steps.length})`);
    continue;
  }
  runners = await Promise.all([
    Runner.open({ etcdctl: probe, etcd, probe }),
    Runner.open({ etcdctl: path.resolve(options.ours, "etcdctl"), etcd, probe }),
  ]);
  try {
    for (const step of steps) {
      const [real, ours] = await Promise.all(runners.map((runner) => runner.step(step)));
      if (real === undefined && ours === undefined) continue;
      compared++;
      const differences = ["exit", "out", "err"].filter((what) => real?.[what] !== ours?.[what]);
      const isSame = differences.length === 0;
      if (options.verbose) console.log(`${isSame ? "same" : "DIFF"} ${name}: ${step.line} -> ${real?.exit}`);
      if (isSame || step.options?.known) continue;
      different++;
      console.log(`\n--- ${name}: etcdctl ${step.line}`);
      for (const what of differences) {
        console.log(`  real ${what}: ${JSON.stringify(real?.[what])}\n  ours ${what}: ${JSON.stringify(ours?.[what])}`);
      }
    }
  } catch (error) {
    different++;
    console.log(`\n--- ${name}: ${error.stack}`);
  } finally {
    await closeRunners();
  }
}
console.log(`${compared} compared, ${different} different`);
process.exitCode = different === 0 ? 0 : 1;
