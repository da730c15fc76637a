// Runs hostile clients against a cluster, together with well-behaved clients that must not be affected.
//
//   npm run torment                               every kind of attack once
//   npm run torment -- --minutes 60               repeated for this time, with new seeds each round
//   npm run torment -- --only http1,http2         only these kinds; --list prints all of them
//   npm run torment -- --only http1 --seed 17 --cases 1    replays a case; findings print this command
//   npm run torment -- --p99-ms 20                latency limit of well-behaved clients over the whole run (default 50;
//                                                 0: none). The limit during one attack is 5 times as high. With
//                                                 --only or --cases, only that per-attack limit applies
//   npm run torment -- --bin DIR                  another build: the folder that contains its etcd
//
// Starts three members on free ports of 127.0.0.1 and stops them at the end. After each kind of attack, the same
// process must still serve the well-behaved clients, and use no more connections, calls, watchers and memory than
// before. At the end, every acknowledged write must exist, and all members must have the same data. Exit code 1 if a
// check has failed.
//
//   npm run torment -- --help                     prints this
import path from "node:path";
import { exitOnSignals, importSource, parseCommandLine, selectScenarios } from "../command-line.mjs";
import { ensure, root } from "../ensure.mjs";

const { values } = parseCommandLine(import.meta.url, {
  options: {
    list: { type: "boolean", default: false },
    minutes: { type: "integer", default: 0 },
    only: { type: "string" },
    seed: { type: "integer", default: 1 },
    cases: { type: "integer" },
    "p99-ms": { type: "integer", default: 50 },
    bin: { type: "string" },
  },
});

ensure();
process.env.ETCD_TEST_BIN = values.bin
  ? path.resolve(values.bin)
  : (process.env.ETCD_TEST_BIN ?? path.join(root, "bin"));
const { attacks, quantile, torment } = await importSource("test/e2e/torment/torment.ts");
if (values.list) {
  for (const [name, { about }] of Object.entries(attacks)) process.stdout.write(`${name.padEnd(18)}${about}\n`);
  process.exit(0);
}

exitOnSignals();
const kinds = selectScenarios(values.only?.split(",") ?? [], attacks);
const endMs = performance.now() + values.minutes * 60_000;
const p99MsMax = values["p99-ms"] || undefined;
const { cases } = values;
const SEEDS_PER_ROUND = 10_000;
/** Much longer than any response takes, even on a busy machine. */
const RESPONSE_TIMEOUT_MS = 30_000;
/** An attack may last only a hundred requests; its 99th percentile is then the slowest request. */
const ONE_ATTACK_FACTOR = 5;
let findings = 0;
const latenciesMsByKind = new Map();
let { seed } = values;
do {
  process.stdout.write(`seed ${seed}\n`);
  findings += await torment({
    kinds,
    seed,
    casesOf: cases === undefined ? undefined : () => cases,
    responseTimeoutMs: RESPONSE_TIMEOUT_MS,
    p99MsMax: p99MsMax && p99MsMax * ONE_ATTACK_FACTOR,
    onLatencies: (kind, latenciesMs) =>
      latenciesMsByKind.set(kind, (latenciesMsByKind.get(kind) ?? []).concat(latenciesMs)),
    print: console.log,
  });
  seed += SEEDS_PER_ROUND;
} while (performance.now() < endMs);
const allLatenciesMs = [...latenciesMsByKind.values()].flat();
const pairsMs = allLatenciesMs.flatMap((getMs, i) => (i % 2 === 1 ? [allLatenciesMs[i - 1] + getMs] : []));
process.stdout.write("honest puts and gets over all rounds:\n");
for (const [kind, latenciesMs] of [
  ...latenciesMsByKind,
  ["all", allLatenciesMs],
  ["a put and its get together", pairsMs],
]) {
  const [p50, p99, longest] = [0.5, 0.99, 1].map((share) => quantile(latenciesMs, share).toFixed(1));
  process.stdout.write(`  ${kind}: ${latenciesMs.length}, p50 ${p50} ms, p99 ${p99} ms, max ${longest} ms\n`);
}
const isWholeRun = values.only === undefined && cases === undefined;
if (isWholeRun && quantile(allLatenciesMs, 0.99) > p99MsMax) {
  findings++;
  process.stdout.write(`   FOUND: the p99 latency of honest clients exceeds ${p99MsMax} ms\n`);
}
process.stdout.write(`${findings} findings\n`);
process.exit(findings === 0 ? 0 : 1);
