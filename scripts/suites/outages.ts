// Runs the simulation of outages: accidents on a cluster in memory, and an operator who follows `cluster doctor`.
//
//   npm run outages -- [--seeds N] [--from SEED]     N seeds (default 1000); prints the first line of each failure
//   npm run outages -- --seed SEED                   one seed; a failure prints each accident, disk and command
//   npm run outages -- --hard                        also partitions, stalls, and an operator who lists only some hosts
//
// Exit code 1 if a seed has broken a rule.
import { importSource, parseCommandLine } from "../command-line.mjs";
import { ensure } from "../ensure.mjs";

const { values } = parseCommandLine(import.meta.url, {
  options: {
    seeds: { type: "integer", default: 1000 },
    from: { type: "integer", default: 1 },
    seed: { type: "integer" },
    hard: { type: "boolean" },
  },
});

ensure({ installOnly: true });
const { simulate }: { simulate(seed: number, options: { isHard: boolean }): Promise<string> } = await importSource(
  "test/e2e/outage-simulation/scenario.ts",
);

const first = Number(values.seed ?? values.from);
const count = values.seed === undefined ? Number(values.seeds) : 1;
let failed = 0;
for (let seed = first; seed < first + count; seed++) {
  await simulate(seed, { isHard: values.hard === true }).catch(({ message }: Error) => {
    failed++;
    console.log(count === 1 ? message : message.split("\n")[0]);
  });
}
console.log(`${count - failed} of ${count} seeds passed in ${Math.round(performance.now() / 1000)} s`);
process.exitCode = Number(failed > 0);
