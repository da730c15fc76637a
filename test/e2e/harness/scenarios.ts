/**
 * Fault scenarios for a cluster under write load. Each scenario starts its own cluster. At the end it checks every
 * member with {@link WriteLoad} and compares hashKV; it throws if a guarantee was violated. The tests run short
 * versions, `npm run soak` long ones.
 */
import { type ClusterOptions, type Slot, TestCluster, threeOfOurs } from "./test-cluster.ts";
import { errorSummary, type LoadOptions, pause, quantile, WriteLoad } from "./load.ts";
import { realBin, until } from "./processes.ts";
import { Random } from "./traffic.ts";

export type Print = (line: string) => void;

export interface ScenarioOptions {
  readonly bins?: readonly string[] | undefined;
  /** Number of repetitions. */
  readonly rounds: number;
  readonly print?: Print | undefined;
  readonly cluster?: Partial<ClusterOptions> | undefined;
  readonly load?: Partial<LoadOptions> | undefined;
}

export interface Outcome {
  readonly acknowledged: number;
  readonly unacknowledged: number;
  readonly events: number;
  readonly errors: string;
  /** How long no write succeeded, for each round in which the leader was lost. */
  readonly gapsMs: readonly number[];
  /** The longest of these gaps, in election timeouts. */
  readonly worstGap: number;
}

/**
 * Runs `body` under a write load and checks all guarantees afterwards. `prepare` writes data outside the load, and
 * returns the revision after it.
 */
export async function underLoad(
  options: ScenarioOptions & { readonly prepare?: ((cluster: TestCluster) => Promise<number>) | undefined },
  body: (cluster: TestCluster, load: WriteLoad, gapsMs: number[]) => Promise<void>,
): Promise<Outcome> {
  await using cluster = await TestCluster.start({ bins: options.bins ?? threeOfOurs, ...options.cluster });
  const firstRevision = (await options.prepare?.(cluster)) ?? 1;
  await using load = await WriteLoad.start({
    endpoints: cluster.slots.map(({ endpoint }) => endpoint),
    pauseMs: 5,
    ...options.load,
  });
  const gapsMs: number[] = [];
  try {
    await load.writes(100);
    await body(cluster, load, gapsMs);
    await load.writes(100);
    await load.stop();
    const { revision } = await cluster.settledHash();
    const { events, unacknowledged } = await load.verify(
      cluster.slots.map(({ endpoint }) => endpoint),
      revision,
      firstRevision,
    );
    if (load.unexpected.length > 0) throw new Error(`non-retriable errors: ${load.unexpected.join("; ")}`);
    const outcome = {
      acknowledged: load.acknowledged.size,
      unacknowledged,
      events,
      errors: errorSummary(load.errors),
      gapsMs,
      worstGap: Math.max(0, ...gapsMs) / cluster.electionMs,
    };
    options.print?.(summary(outcome));
    return outcome;
  } catch (error) {
    throw new Error(`${(error as Error).message}\n${cluster.logs()}`, { cause: error });
  }
}

function summary({ acknowledged, unacknowledged, events, gapsMs, worstGap, errors }: Outcome): string {
  const gaps =
    gapsMs.length === 0
      ? ""
      : `; writes were unavailable for a median of ${quantile(gapsMs, 0.5).toFixed(0)} ms, ` +
        `${Math.max(...gapsMs).toFixed(0)} ms at most (${worstGap.toFixed(2)} election timeouts)`;
  return (
    `${acknowledged} writes acknowledged, ${unacknowledged} more applied, ${events} events identical on all members` +
    `${gaps}\n  errors: ${errors || "none"}`
  );
}

/** After a long gap in writes, prints the members' election and connection log lines, in time order. */
function printElectionLog(cluster: TestCluster, print: Print | undefined, sinceMs: number): void {
  if (!print || performance.now() - sinceMs < SLOW_ELECTION_TIMEOUTS * cluster.electionMs) return;
  const from = Date.now() - (performance.now() - sinceMs) - 500;
  const lines: { readonly at: number; readonly text: string }[] = [];
  for (const { name, member } of cluster.slots) {
    for (const line of (member?.log ?? "").split("\n")) {
      if (!/elect|leader|vote|term|streaming|active|overloaded/i.test(line)) continue;
      const at = Date.parse(/"ts":"([^"]+)"/.exec(line)?.[1] ?? "");
      if (at >= from) lines.push({ at, text: `   ${name} +${at - from - 500} ms ${line.replace(/^.*?"msg":/, "")}` });
    }
  }
  for (const { text } of lines.sort((a, b) => a.at - b.at)) print(text);
}

const SLOW_ELECTION_TIMEOUTS = 3;

const rounds = (count: number): number[] => Array.from({ length: count }, (_, round) => round);

/** Kills the leader with SIGKILL, and restarts it when the others have accepted writes. */
export function leaderKills(options: ScenarioOptions): Promise<Outcome> {
  return underLoad(options, async (cluster, load, gapsMs) => {
    for (const round of rounds(options.rounds)) {
      const leader = await cluster.leader();
      await cluster.kill(leader);
      const startMs = performance.now();
      gapsMs.push((await load.nextWrite()) - startMs);
      printElectionLog(cluster, options.print, startMs);
      options.print?.(
        `round ${round + 1}: ${leader.name} killed, writes resumed after ${gapsMs.at(-1)?.toFixed(0)} ms`,
      );
      await load.writes(20);
      await cluster.restart(leader);
      await load.writes(50);
    }
  });
}

/**
 * Stops one member per round with SIGSTOP until the others accept writes, and for up to two election timeouts more.
 * Every other round stops the leader.
 */
export function pauses(options: ScenarioOptions): Promise<Outcome> {
  return underLoad(options, async (cluster, load, gapsMs) => {
    for (const round of rounds(options.rounds)) {
      const leader = await cluster.leader();
      const followers = cluster.slots.filter((slot) => slot !== leader);
      const slot = round % 2 === 0 ? leader : (followers[round % followers.length] as Slot);
      const startMs = performance.now();
      cluster.pause(slot);
      const atMs = await load.nextWrite();
      printElectionLog(cluster, options.print, startMs);
      if (slot === leader) gapsMs.push(atMs - startMs);
      await pause(Math.max(0, (round % 3) * cluster.electionMs));
      await load.writes(20);
      cluster.resume(slot);
      options.print?.(
        `round ${round + 1}: ${slot.name} paused, writes resumed after ${(atMs - startMs).toFixed(0)} ms`,
      );
      await load.writes(50);
    }
  });
}

/** Kills all processes at the same time and restarts them together. */
export function restartsOfAll(options: ScenarioOptions): Promise<Outcome> {
  return underLoad(options, async (cluster, load) => {
    for (const round of rounds(options.rounds)) {
      await Promise.all(cluster.slots.map((slot) => cluster.kill(slot)));
      const startMs = performance.now();
      await Promise.all(cluster.slots.map((slot) => cluster.restart(slot)));
      options.print?.(`round ${round + 1}: all members restarted in ${(performance.now() - startMs).toFixed(0)} ms`);
      await load.writes(50);
    }
  });
}

/** Log lines that mark the durable steps of receiving a snapshot. */
const SNAPSHOT_STEPS = [
  "receiving database snapshot",
  "saved database snapshot to disk",
  "applying snapshot",
  "closed old backend file",
  "applied snapshot",
] as const;
/** The entries that etcd 3.5 keeps for a slow follower. It has no flag for that. */
const ETCD_CATCH_UP_ENTRIES = 5000;
const isEtcd = (slot: Slot): boolean => slot.bin === realBin;

/**
 * Kills a follower while it receives and installs a snapshot. Every other round also kills the sending leader.
 */
export function snapshotKills({ seed, ...options }: ScenarioOptions & { readonly seed: number }): Promise<Outcome> {
  const random = new Random(seed);
  const flagsOf = async (slot: Slot) => (isEtcd(slot) ? [] : ["--experimental-snapshot-catchup-entries=5"]);
  const cluster = { ...options.cluster, flags: ["--snapshot-count=50"], flagsOf };
  return underLoad({ ...options, cluster }, async (cluster, load) => {
    for (const round of rounds(options.rounds)) {
      const leader = await cluster.leader();
      const follower = random.pick(cluster.slots.filter((slot) => slot !== leader && !isEtcd(slot)));
      const victims = round % 2 === 0 ? [follower] : [follower, leader];
      const step = SNAPSHOT_STEPS[round % SNAPSHOT_STEPS.length] as string;
      let isReached = false;
      while (!isReached) {
        await cluster.kill(follower);
        await load.writes(150);
        if (isEtcd(await cluster.leader())) await load.writes(ETCD_CATCH_UP_ENTRIES);
        const member = await cluster.launch(follower);
        const reached = () => member.log.includes(`"${step}"`);
        // While another member receives a snapshot, the leader keeps its log, so this follower may not need one.
        await until(`${follower.name} logs "${step}"`, async () => reached() || (await member.isHealthy()));
        isReached = reached();
      }
      await pause(random.below(20));
      await Promise.all(victims.map((slot) => cluster.kill(slot)));
      await Promise.all(victims.map((slot) => cluster.restart(slot)));
      options.print?.(`round ${round + 1}: ${victims.map(({ name }) => name).join(" and ")} killed after "${step}"`);
      await load.writes(50);
    }
  });
}

/**
 * Cuts links in one or both directions, isolates a member, or adds delays. Cuts alternate between `hold` and `reset`.
 */
export function linkCuts(options: ScenarioOptions): Promise<Outcome> {
  return underLoad({ ...options, cluster: { ...options.cluster, hasProxies: true } }, async (cluster, load, gapsMs) => {
    const names = cluster.slots.map(({ name }) => name);
    const { network } = cluster;
    for (const round of rounds(options.rounds)) {
      const leader = await cluster.leader();
      const [one, two] = cluster.slots.filter((slot) => slot !== leader) as [Slot, Slot];
      const kind = round % 2 === 0 ? "hold" : "reset";
      const cuts: readonly (readonly [what: string, isLeaderGone: boolean, apply: () => void])[] = [
        ["the leader is isolated", true, () => network.isolate(leader.name, names, kind)],
        ["a follower is isolated", false, () => network.isolate(one.name, names, kind)],
        ["leader to one follower, one way", false, () => network.cut(leader.name, one.name, kind)],
        ["one follower to the leader, one way", false, () => network.cut(one.name, leader.name, kind)],
        ["between the followers", false, () => both(one, two)],
        ["between the leader and one follower", false, () => both(leader, one)],
        [
          "all links to the leader",
          true,
          () => {
            network.cut(one.name, leader.name, kind);
            network.cut(two.name, leader.name, kind);
          },
        ],
        [
          "all links from the leader",
          true,
          () => {
            network.cut(leader.name, one.name, kind);
            network.cut(leader.name, two.name, kind);
          },
        ],
        [
          "all links are slow",
          false,
          () => {
            for (const a of names) for (const b of names) network.delay(a, b, 50);
          },
        ],
      ];
      const both = (a: Slot, b: Slot) => {
        network.cut(a.name, b.name, kind);
        network.cut(b.name, a.name, kind);
      };
      const [what, isLeaderGone, apply] = cuts[round % cuts.length] as (typeof cuts)[number];
      const startMs = performance.now();
      apply();
      const atMs = await load.nextWrite();
      printElectionLog(cluster, options.print, startMs);
      if (isLeaderGone) gapsMs.push(atMs - startMs);
      await pause(2 * cluster.electionMs);
      await load.writes(20);
      network.heal();
      options.print?.(`round ${round + 1}: ${what} (${kind}), writes resumed after ${(atMs - startMs).toFixed(0)} ms`);
      await load.writes(50);
      await until("all members know the leader again", async () => {
        const states = await cluster.states();
        return states.length === cluster.slots.length && new Set(states.map(({ leader: id }) => id)).size === 1;
      });
    }
  });
}

/** Adds a learner, promotes it when it has caught up, and removes `old`. */
export async function replace(
  cluster: TestCluster,
  load: WriteLoad,
  old: Slot,
  bin: string,
  print?: Print,
): Promise<void> {
  const added = await cluster.addMember(bin, { isLearner: true });
  await cluster.launch(added);
  await cluster.promote(added);
  await added.member?.ready();
  await load.writes(50);
  // Transfer leadership before removing the leader, as an operator would.
  if ((await cluster.leader()) === old) {
    await cluster.moveLeader(cluster.slots.find((slot) => slot !== old && slot !== added) as Slot);
  }
  load.setEndpoints(cluster.slots.filter((slot) => slot !== old).map(({ endpoint }) => endpoint));
  await cluster.remove(old);
  await load.writes(50);
  await cluster.refreshIds();
  print?.(`${old.name} replaced by ${added.name}`);
}

/** Compares hashKV of all members while no writes are in flight. */
async function compareHashes(cluster: TestCluster, load: WriteLoad, what: string, print?: Print): Promise<void> {
  await load.hold();
  const { hash, revision } = await cluster.settledHash();
  load.release();
  print?.(`${what}: hashKV ${hash} at revision ${revision} on ${cluster.slots.length} members`);
}

/**
 * Replaces the members of a running cluster one by one, from the programs in `from` to those in `to`, and makes each
 * new member leader in turn. Then does the same in reverse. A round covers both directions.
 */
export function migration(options: ScenarioOptions & { readonly from: string; readonly to: string }): Promise<Outcome> {
  const { from, to, print } = options;
  return underLoad({ ...options, bins: [from, from, from] }, async (cluster, load) => {
    await compareHashes(cluster, load, "at the start", print);
    for (let round = 0; round < options.rounds; round++) {
      for (const bin of [to, from]) {
        const direction = bin === to ? "forward" : "reverse";
        for (const old of [...cluster.slots]) {
          await replace(cluster, load, old, bin, print);
          await compareHashes(cluster, load, `during the ${direction} migration`, print);
        }
        for (const slot of cluster.slots) {
          await cluster.moveLeader(slot);
          await load.writes(20);
        }
        await compareHashes(
          cluster,
          load,
          `after the ${direction} migration and a term of each member as leader`,
          print,
        );
      }
    }
  });
}
