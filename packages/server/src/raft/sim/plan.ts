/** Random parameters of a simulated cluster, all derived from its seed. */
import type { Random } from "../../lib/random.ts";
import type { RaftConfig } from "../types.ts";

/** Kinds of faults; one that is listed several times is picked more often. */
const FAULTS = [
  "crash",
  "crash",
  "crash",
  "stall",
  "split",
  "cut",
  "isolate",
  "heal",
  "transfer",
  "competingElections",
  "campaign",
  "forgetLeader",
] as const;

export interface Plan {
  readonly nodes: number;
  readonly raft: Pick<
    RaftConfig,
    | "asyncStorageWrites"
    | "messageBytesMax"
    | "committedBytesPerReadyMax"
    | "uncommittedBytesMax"
    | "inflightMessagesMax"
    | "checkQuorum"
    | "checkQuorumEachTick"
    | "skipRepeatedAcks"
    | "repeatProbesEmpty"
    | "preVote"
    | "stepDownOnRemoval"
  >;
  readonly faultyMs: number;
  readonly delayMs: number;
  readonly lossRate: number;
  readonly repeatRate: number;
  readonly diskMs: number;
  /** Mean time between faults of the whole cluster; 0 disables them. */
  readonly faultEveryMs: number;
  readonly faults: readonly (typeof FAULTS)[number][];
  /** Mean time between two losses of a node's state machine; 0 disables them. */
  readonly damageEveryMs: number;
  readonly proposeEveryMs: number;
  readonly confChangeEveryMs: number;
  readonly snapshotEvery: number;
  readonly keptEntries: number;
  /** Encode and decode every message. */
  readonly usesWire: boolean;
}

export function pick<T>(random: Random, values: readonly T[]): T {
  return values[random.below(values.length)] as T;
}

export function makePlan(random: Random): Plan {
  const chance = (rate: number): boolean => random.fraction() < rate;
  return {
    nodes: pick(random, [1, 2, 3, 3, 3, 4, 5, 5, 6, 7]),
    raft: {
      asyncStorageWrites: chance(0.5),
      messageBytesMax: pick(random, [0, 60, 1000, Number.POSITIVE_INFINITY]),
      committedBytesPerReadyMax: pick(random, [undefined, undefined, 60]),
      uncommittedBytesMax: pick(random, [undefined, undefined, 400]),
      inflightMessagesMax: pick(random, [1, 3, 256]),
      checkQuorum: chance(0.5),
      preVote: chance(0.5),
      stepDownOnRemoval: chance(0.5),
      // The options that the Go library lacks.
      ...(chance(0.5) && { checkQuorumEachTick: true, skipRepeatedAcks: true, repeatProbesEmpty: true }),
    },
    faultyMs: pick(random, [5_000, 15_000, 30_000]),
    delayMs: pick(random, [2, 10, 60]),
    lossRate: pick(random, [0, 0.01, 0.1]),
    repeatRate: pick(random, [0, 0.02, 0.2]),
    diskMs: pick(random, [1, 10, 80]),
    faultEveryMs: pick(random, [0, 400, 1500, 4000]),
    faults: FAULTS,
    proposeEveryMs: pick(random, [30, 150, 500]),
    confChangeEveryMs: pick(random, [0, 0, 400, 2000]),
    snapshotEvery: pick(random, [10, 50, 1_000_000]),
    keptEntries: pick(random, [0, 5, 30]),
    usesWire: chance(0.1),
    damageEveryMs: 0,
  };
}
