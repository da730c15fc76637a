/** The scenarios of `scripts/suites/power.mjs`: power cuts and disk faults. */
import fs from "node:fs";
import os from "node:os";
import { realBin } from "../harness/processes.ts";
import { cutPower } from "./cuts.ts";
import { faultKinds, runWithFault } from "./faults.ts";
import { keepFolder, mountUnsupportedReason } from "./mount.ts";
import { readRecording, recordings } from "./recordings.ts";
import { salvageAfterCuts } from "./salvage.ts";

export interface PowerOptions {
  /** Number of cuts per scenario. */
  readonly cuts: number;
  readonly seed: number;
  /** Run only this cut. */
  readonly cut?: number | undefined;
  /** A recording to reuse; undefined creates new ones. */
  readonly recording?: string | undefined;
  readonly flags: readonly string[];
  print(line: string): void;
}

interface Scenario {
  readonly about: string;
  /** Returns the number of cuts or faults, and how many of them revealed a problem. */
  run(name: string, options: PowerOptions): Promise<{ readonly done: number; readonly failed: number }>;
}

/** Number of cuts per recording. No two recordings are alike, so a long run makes several. */
const CUTS_PER_RECORDING = 100;

async function runCuts(name: string, { cuts, seed, cut, flags, print, recording: kept }: PowerOptions) {
  const { record, cuts: cutsEach = CUTS_PER_RECORDING } = recordings[name] as (typeof recordings)[string];
  let failed = 0;
  for (let first = 0; first < cuts; first += cutsEach) {
    const recording = kept ? readRecording(kept) : await record({ seed: seed + first, flags });
    const count = Math.min(cutsEach, cuts - first);
    const numbers = cut === undefined ? Array.from({ length: count }, (_, i) => first + i) : [cut];
    const failures = await cutPower(recording, { seed, numbers, print: (line) => print(`${name}, ${line}`) });
    failed += failures.length;
    if (kept) return { done: numbers.length, failed };
    const number = failures[0]?.cut.number;
    if (number === undefined) {
      fs.rmSync(recording.folder, { recursive: true, force: true });
    } else {
      keepFolder(recording.folder);
      print(`  replay: npm run power -- ${name} --seed ${seed} --cut ${number} --recording ${recording.folder}`);
    }
  }
  return { done: cuts, failed };
}

/**
 * For each kind of fault, runs the members repeatedly and fails the nth matching operation. After each run n grows by a
 * tenth (at least 1), until the member no longer reaches that operation.
 */
async function runFaults(members: number, { seed, flags, print }: PowerOptions) {
  let done = 0;
  let failed = 0;
  for (const kind of faultKinds) {
    const before = { done, failed };
    let ended = 0;
    for (let first = 1; ; first += Math.ceil(first / 10)) {
      const outcome = await runWithFault(kind, first, { members, seed, flags });
      if (outcome.failed.length === 0 && outcome.problems.length === 0) break;
      done++;
      if (outcome.hasEnded) ended++;
      if (outcome.problems.length === 0) continue;
      failed++;
      print(`${kind.about}, number ${first} (${outcome.failed[0]}):\n  ${outcome.problems.slice(0, 5).join("\n  ")}`);
    }
    print(
      `${kind.about}: ${done - before.done} faults injected, ${ended} stopped the member, ${failed - before.failed} failed a check`,
    );
  }
  return { done, failed };
}

export const scenarios: Readonly<Record<string, Scenario>> = {
  ...Object.fromEntries(Object.entries(recordings).map(([name, { about }]) => [name, { about, run: runCuts }])),
  ...(realBin !== undefined && {
    salvage: {
      about: "etcdutl salvage after power cuts of the etcd in ETCD_REAL_BIN, whose disk ignores syncs",
      run: (_: string, options: PowerOptions) => salvageAfterCuts({ ...options, bin: realBin as string }),
    },
  }),
  faults: {
    about: "I/O errors and a full disk in a single-member cluster",
    run: (_, options) => runFaults(1, options),
  },
  "faults-of-three": {
    about: "I/O errors and a full disk on one of three members",
    run: (_, options) => runFaults(3, options),
  },
};

export { mountUnsupportedReason };

/** Runs scenarios, one per CPU at a time. Returns whether no cut or fault revealed a problem. */
export async function runPower(names: readonly string[], options: PowerOptions): Promise<boolean> {
  const { print } = options;
  const waiting = [...names];
  let hasPassed = true;
  const work = async () => {
    for (let name = waiting.shift(); name !== undefined; name = waiting.shift()) {
      const { about, run } = scenarios[name] as Scenario;
      const startMs = performance.now();
      const { done, failed } = await run(name, options);
      if (failed > 0) hasPassed = false;
      const seconds = ((performance.now() - startMs) / 1000).toFixed(0);
      print(`${name}: ${about}: ${done - failed} of ${done} passed, ${seconds} s`);
    }
  };
  await Promise.all(Array.from({ length: os.availableParallelism() }, work));
  return hasPassed;
}
