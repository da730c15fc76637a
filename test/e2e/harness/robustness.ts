/**
 * Injects random faults while clients and watchers record what they observe, and then runs the checks of
 * linearizability.ts, listings.ts and watching.ts. The seed determines the faults but not their timing, so a seed does
 * not reproduce a run exactly.
 */
import { type ClusterOptions, type Slot, TestCluster, threeOfOurs } from "./test-cluster.ts";
import { type Change, checkLinearizable, type Operation, settleUnanswered } from "./linearizability.ts";
import { checkListings, type Listing } from "./listings.ts";
import { history, pause } from "./load.ts";
import { until } from "./processes.ts";
import { Random, Traffic, type TrafficOptions, TRAFFIC_PREFIX } from "./traffic.ts";
import { checkStream } from "./watching.ts";

export interface RobustnessOptions {
  readonly bins?: readonly string[] | undefined;
  /** Number of faults, injected one after the other. */
  readonly rounds: number;
  /** Takes the place of the random faults. */
  readonly fault?: (cluster: TestCluster, random: Random) => Promise<void>;
  readonly seed: number;
  readonly cluster?: Partial<ClusterOptions> | undefined;
  readonly traffic?: Partial<TrafficOptions> | undefined;
  readonly print?: ((line: string) => void) | undefined;
}

export interface RobustnessOutcome {
  readonly operations: readonly Operation[];
  readonly answered: number;
  readonly changes: readonly Change[];
  readonly listings: readonly Listing[];
  readonly streams: number;
  readonly watched: number;
}

/** Number of answered operations to wait for before the first fault, and after each fault has ended. */
const OPERATIONS_PER_PHASE = 60;

/** A log so short that a member needs a snapshot after a short absence. */
const SHORT_LOG = ["--snapshot-count=20", "--experimental-snapshot-catchup-entries=5"];

export async function robustness(options: RobustnessOptions): Promise<RobustnessOutcome> {
  const { print = () => {}, rounds, seed } = options;
  await using cluster = await TestCluster.start({
    bins: options.bins ?? threeOfOurs,
    hasProxies: true,
    flags: SHORT_LOG,
    ...options.cluster,
  });
  const endpoints = cluster.slots.map(({ endpoint }) => endpoint);
  await using traffic = await Traffic.start({ endpoints, seed, ...options.traffic });
  try {
    const random = new Random(seed);
    const answered = () => traffic.operations.reduce((count, { answer }) => count + (answer ? 1 : 0), 0);
    const waitForOperations = async (count: number) => {
      const wanted = answered() + count;
      await until(`${count} more operations have completed`, () => answered() >= wanted);
    };
    const randomFault = async (round: number): Promise<void> => {
      const { what, heal } = await injectRandomFault(cluster, random);
      print(`fault ${round + 1}: ${what}`);
      await pause(random.below(2 * cluster.electionMs));
      await heal();
    };
    await waitForOperations(OPERATIONS_PER_PHASE);
    for (let round = 0; round < rounds; round++) {
      await (options.fault ? options.fault(cluster, random) : randomFault(round));
      await waitForOperations(OPERATIONS_PER_PHASE);
    }
    await traffic.stopClients();
    const { revision, hash } = await cluster.settledHash();
    const changes = await allChanges(cluster, revision);
    const last = changes.at(-1)?.revision ?? 0;
    await until("all watchers have received all events", () =>
      [...traffic.watchedTo.values()].every((at) => at >= last),
    );
    const problems = [
      ...traffic.streams.flatMap((stream) => checkStream(stream, changes)),
      ...checkListings(traffic.listings, changes),
    ];
    if (problems.length > 0) throw new Error(problems.slice(0, 10).join("\n"));
    if (traffic.unexpected.length > 0) throw new Error(`unexpected errors: ${traffic.unexpected.join("; ")}`);
    const settled = settleUnanswered(traffic.operations, changes);
    const verdict = checkLinearizable(settled);
    if (verdict.kind === "undecided") {
      throw new Error(
        `too many calls overlap to check linearizability (${verdict.steps} steps): is this machine busy?`,
      );
    }
    if (verdict.kind !== "linearizable") throw new Error(`the history is not linearizable: ${JSON.stringify(verdict)}`);
    const watched = traffic.streams.reduce(
      (sum, { responses }) => sum + responses.reduce((events, response) => events + response.events.length, 0),
      0,
    );
    print(
      `${answered()} of ${traffic.operations.length} operations answered, linearizable in ${verdict.steps} steps; ` +
        `${changes.length} changes, ${watched} events received on ${traffic.streams.length} streams; ` +
        `${traffic.listings.length} listings; ${snapshotsApplied(cluster)} snapshots applied by the running processes; ` +
        `hashKV ${hash} on all members`,
    );
    const { listings, streams } = traffic;
    return { operations: settled, answered: answered(), changes, listings, streams: streams.length, watched };
  } catch (error) {
    throw new Error(`${(error as Error).message}\nseed ${seed}\n${cluster.logs()}`, { cause: error });
  }
}

function snapshotsApplied({ slots }: TestCluster): number {
  return slots.reduce((sum, { member }) => sum + (member?.log.split('"applied snapshot"').length ?? 1) - 1, 0);
}

async function allChanges(cluster: TestCluster, revision: number): Promise<Change[]> {
  const client = await cluster.client;
  let first: Change[] | undefined;
  for (const { endpoint } of cluster.slots) {
    const changes: Change[] = [];
    for await (const change of history(client, endpoint, revision)) {
      if (change.key.startsWith(TRAFFIC_PREFIX)) changes.push(change);
    }
    first ??= changes;
    if (JSON.stringify(changes) !== JSON.stringify(first)) throw new Error(`${endpoint} reports a different history`);
  }
  return first ?? [];
}

async function injectRandomFault(
  cluster: TestCluster,
  random: Random,
): Promise<{ readonly what: string; heal(): Promise<void> | void }> {
  const { network, slots } = cluster;
  const names = slots.map(({ name }) => name);
  const leader = await cluster.leader();
  const slot = random.below(2) === 0 ? leader : random.pick(slots);
  const others = slots.filter((one) => one !== slot);
  const kind = random.pick(["hold", "reset"] as const);
  const role = slot === leader ? "leader" : "follower";
  switch (random.below(7)) {
    case 0:
    case 1:
      await cluster.kill(slot);
      return { what: `kill -9 of the ${role}`, heal: () => cluster.restart(slot) };
    case 2:
      cluster.pause(slot);
      return { what: `the ${role} is paused`, heal: () => cluster.resume(slot) };
    case 3:
      network.isolate(slot.name, names, kind);
      return { what: `the ${role} is isolated (${kind})`, heal: () => network.heal() };
    case 4: {
      const other = random.pick(others);
      network.cut(slot.name, other.name, kind);
      return { what: `the link from the ${role} to one member is cut (${kind})`, heal: () => network.heal() };
    }
    case 5: {
      for (const other of others) network.cut(other.name, slot.name, kind);
      return { what: `all links to the ${role} are cut (${kind})`, heal: () => network.heal() };
    }
    default: {
      const all = random.below(2) === 0 ? slots : [leader, random.pick(slots.filter((one) => one !== leader))];
      await Promise.all(all.map((one) => cluster.kill(one)));
      const restart = async () => {
        await Promise.all(all.map((one: Slot) => cluster.restart(one)));
      };
      return { what: `kill -9 of ${all.length} members at once`, heal: restart };
    }
  }
}
