/** The long versions of the cluster tests. `scripts/suites/soak.mjs` bundles this module and documents the options. */
import { autoDefragUnderLoad } from "./auto-defrag.ts";
import { damageRounds } from "./damage.ts";
import { failpointKills, failpointNames } from "./failpoints.ts";
import { byteFlips } from "./flips.ts";
import { laggingFollower } from "./lagging.ts";
import { monthOfBackup, yearOfMembers } from "./long-life.ts";
import { PageLedger, pageChurn } from "./pages.ts";
import { ourBin, realBin } from "./processes.ts";
import { robustness } from "./robustness.ts";
import {
  leaderKills,
  linkCuts,
  migration,
  pauses,
  restartsOfAll,
  type ScenarioOptions,
  snapshotKills,
} from "./scenarios.ts";
import { slowLocks } from "./slow-locks.ts";
import type { Slot } from "./test-cluster.ts";

export interface SoakOptions {
  readonly scenarios: readonly string[];
  readonly rounds?: number | undefined;
  readonly electionMs: number;
  /** Seed of the random faults. */
  readonly seed: number;
  /** Size of the lagging follower's backlog. */
  readonly entries: number;
  readonly valueBytes: number;
  /** Size of the data of the scenario `pages`. */
  readonly megabytes: number;
  /** Failpoints to test. */
  readonly only: RegExp;
  print(line: string): void;
}

interface Soak {
  readonly about: string;
  readonly rounds: number;
  /** Throws if a guarantee was violated. */
  run(options: ScenarioOptions & SoakOptions): Promise<unknown>;
  readonly needsReal?: boolean;
  /** It damages databases on purpose, so their pages are not checked. */
  readonly damages?: boolean;
}

const ELECTION_TIMEOUTS_MAX = 3;

/** Writes must succeed again within three election timeouts after the leader is killed. */
async function leaderKillsInTime(options: ScenarioOptions): Promise<void> {
  const { worstGap } = await leaderKills(options);
  if (worstGap <= ELECTION_TIMEOUTS_MAX) return;
  throw new Error(`the new leader accepted writes only after ${worstGap.toFixed(2)} election timeouts`);
}

async function lag({
  entries,
  valueBytes,
  print,
  bins,
  rounds,
  ...options
}: ScenarioOptions & SoakOptions): Promise<void> {
  for (let round = 0; round < (rounds ?? 1); round++) {
    const flags = ["--quota-backend-bytes", `${8 * 2 ** 30}`];
    const cluster = { flags, onEnded: options.cluster?.onEnded };
    const outcome = await laggingFollower({ bins, entries, valueBytes, idleMs: 20_000, cluster, print });
    if (outcome.termsAfter !== outcome.termsBefore)
      throw new Error("a leader election took place while the follower caught up");
    if (outcome.snapshotsApplied === 0) throw new Error("the follower caught up without a snapshot");
  }
}

async function failpoints(options: ScenarioOptions & SoakOptions): Promise<void> {
  await failpointKills({ ...options, names: failpointNames.filter((name) => options.only.test(name)) });
}

/** Faults per cluster; a limit keeps the linearizability search short. */
const FAULTS_PER_RUN = 10;

async function randomFaults({ rounds, seed, print, cluster, bins }: ScenarioOptions & SoakOptions): Promise<void> {
  for (let done = 0; done < rounds; done += FAULTS_PER_RUN) {
    print(`seed ${seed + done}`);
    await robustness({ bins, rounds: Math.min(FAULTS_PER_RUN, rounds - done), seed: seed + done, cluster, print });
  }
}

/** Returns the program folders of three members, `ours` of them ours and the rest real; throws without real etcd. */
function mixed(ours: number): string[] {
  const real = realBin;
  if (!real) throw new Error("ETCD_REAL_BIN must name the folder of the real etcd programs");
  return [0, 1, 2].map((n) => (n < ours ? ourBin : real));
}

async function migrate(options: ScenarioOptions): Promise<void> {
  await migration({ ...options, from: mixed(0)[0] as string, to: ourBin });
}

export const soaks: Readonly<Record<string, Soak>> = {
  kills: { about: "kill -9 of the leader", rounds: 50, run: leaderKillsInTime },
  pauses: { about: "SIGSTOP and SIGCONT of members", rounds: 20, run: pauses },
  links: {
    about: "peer links that drop packets, reset connections or are slow, in one or both directions",
    rounds: 36,
    run: linkCuts,
  },
  slow: { about: "slow disks and links under contending locks and hundreds of sessions", rounds: 12, run: slowLocks },
  restarts: { about: "kill -9 and restart of all members at once", rounds: 20, run: restartsOfAll },
  snapshots: { about: "kill -9 of members that receive and send a snapshot", rounds: 30, run: snapshotKills },
  "mixed-snapshots": {
    about: "kill -9 of members that receive and send a snapshot, beside an etcd member",
    rounds: 30,
    run: (options) => snapshotKills({ ...options, bins: mixed(2) }),
    needsReal: true,
  },
  robustness: {
    about: "random faults, with checks of linearizability, ranges and watches",
    rounds: 40,
    run: randomFaults,
  },
  failpoints: { about: "a member crashes at each failpoint, in each role", rounds: 1, run: failpoints },
  flips: { about: "one changed byte in the database of a stopped member", rounds: 500, run: byteFlips, damages: true },
  "mixed-flips": {
    about: "one changed byte in the database of a stopped member beside two etcd members",
    rounds: 50,
    run: (options) => byteFlips({ ...options, bins: mixed(1) }),
    damages: true,
    needsReal: true,
  },
  damage: {
    about:
      "a damaged database together with a second fault, in new, restored, forced and moved clusters, and after a replacement",
    rounds: 100,
    run: damageRounds,
    damages: true,
  },
  "mixed-damage": {
    about: "a damaged database together with a second fault, beside two etcd members",
    rounds: 60,
    run: (options) => damageRounds({ ...options, bins: mixed(1) }),
    damages: true,
    needsReal: true,
  },
  "mixed-2-1": {
    about: "kill -9 of the leader in a cluster of two etcd-ts members and one etcd member",
    rounds: 20,
    run: (options) => leaderKills({ ...options, bins: mixed(2) }),
    needsReal: true,
  },
  "mixed-1-2": {
    about: "kill -9 of the leader in a cluster of one etcd-ts member and two etcd members",
    rounds: 20,
    run: (options) => leaderKills({ ...options, bins: mixed(1) }),
    needsReal: true,
  },
  migration: {
    about: "migration of a running cluster from etcd to etcd-ts, member by member, and back",
    rounds: 1,
    run: migrate,
    needsReal: true,
  },
  "real-robustness": {
    about: "random faults on etcd members, to test the checks themselves",
    rounds: 10,
    run: (options) => randomFaults({ ...options, bins: mixed(0) }),
    needsReal: true,
  },
  "auto-defrag": {
    about: "automatic defragmentation beside an etcd member, under writes and compactions; a round is a minute",
    rounds: 10,
    run: ({ rounds, print, cluster }) =>
      autoDefragUnderLoad({
        bins: mixed(2),
        minutes: rounds,
        pauseMs: 1000,
        writePauseMs: 40,
        print,
        onEnded: cluster?.onEnded,
      }),
    needsReal: true,
  },
  pages: {
    about: "restarts, stalled downloads, mixed value sizes and compactions on one member",
    rounds: 50,
    run: pageChurn,
  },
  lag: { about: "a follower that catches up from a snapshot", rounds: 1, run: lag },
  year: {
    about: "three members with light traffic and a fast clock; a round is a day",
    rounds: 365,
    run: yearOfMembers,
  },
  "backup-month": { about: "backup run with a fast clock; a round is a day", rounds: 31, run: monthOfBackup },
};

/** Runs the scenarios and returns whether all guarantees held. */
export async function runSoaks(options: SoakOptions): Promise<boolean> {
  const { scenarios, rounds, electionMs, print } = options;
  let hasPassed = true;
  for (const name of scenarios) {
    const soak = soaks[name] as Soak;
    const count = rounds ?? soak.rounds;
    print(`== ${name}: ${soak.about}, ${count} rounds`);
    if (soak.needsReal && !realBin) {
      print("   skipped: ETCD_REAL_BIN must name the folder of the real etcd programs");
      continue;
    }
    const startMs = performance.now();
    try {
      const ledger = new PageLedger();
      const onEnded = soak.damages ? undefined : (slot: Slot) => ledger.add(slot);
      const cluster = { electionMs, heartbeatMs: Math.round(electionMs / 10), onEnded };
      await soak.run({ ...options, rounds: count, cluster });
      ledger.settle(print);
      print(`   passed in ${((performance.now() - startMs) / 1000).toFixed(0)} s`);
    } catch (error) {
      hasPassed = false;
      print(`   FAILED: ${(error as Error).message}`);
    }
  }
  return hasPassed;
}
