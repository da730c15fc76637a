// Runs raft's simulator: clusters of 1 to 7 members on virtual time, each run determined by one seed.
//
//   npm run sim -- [--seeds N] [--from SEED]     N seeds (default 200); prints seeds/s and simulated hours at the end
//   npm run sim -- --seed SEED --trace           one seed, with a trace of all events
//
// Exit code 1 if an invariant was violated; the output contains the command that replays it.
import { importSource, parseCommandLine } from "../command-line.mjs";
import { ensure } from "../ensure.mjs";

const { values } = parseCommandLine(import.meta.url, {
  options: {
    seeds: { type: "integer", default: 200 },
    from: { type: "integer", default: 1 },
    seed: { type: "integer" },
    trace: { type: "boolean", default: false },
  },
});

ensure({ installOnly: true });
const { runSimulations } = await importSource("packages/server/src/raft/sim/main.ts");

process.exitCode = runSimulations(values, {
  write: (text) => process.stdout.write(text),
  nowMs: () => performance.now(),
});
