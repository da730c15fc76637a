// The steps that defragment voters, one after the other.
import { ERROR, humanBytes, terminalText } from "@etcd-ts/cli";
import { Maintenance } from "@etcd-ts/client/wire";
import { exitWith } from "../errors.ts";
import { REWRITE_TIMEOUT_MS, refreshSizes, untilCompacted, untilSnapshotsEnd } from "./idle.ts";
import { allVotersAnswer, type MaintainedCluster, type Step } from "./plan.ts";
import { type Answering, type Survey, titleOf } from "./survey.ts";

const RECHECK_AFTER_MS = 2_000;

export type Defragmented = {
  readonly endpoint: string;
  readonly beforeBytes: number;
  readonly afterBytes: number;
};

export interface DefragmentOptions {
  readonly chosen: readonly Answering[];
  /** Called with a line about each member. */
  readonly log: (line: string) => void;
  /** Pause between two members. */
  readonly pauseMs?: number;
  /** Decides at a member's turn that it is left as it is. Asked again when its size in use is exact, which can take minutes. */
  readonly isSkipped?: (voter: Answering, sizes: { readonly areExact: boolean }) => boolean;
  /** Decides that the other members go on although this one has failed. */
  readonly isTolerated?: (voter: Answering, error: unknown) => boolean;
  /** Called right before a member's turn. */
  readonly prepare?: (voter: Answering, cluster: Survey) => Promise<void>;
}

/** Returns one step for each chosen voter, and the list that they fill. Whichever member leads by then comes last. */
export function defragmentSteps(
  cluster: MaintainedCluster,
  { chosen, log, pauseMs = 0, isSkipped, isTolerated, prepare }: DefragmentOptions,
): { readonly steps: readonly Step[]; readonly done: ReadonlyMap<bigint, Defragmented> } {
  const done = new Map<bigint, Defragmented>();
  const waiting = new Set(chosen.map(({ member }) => member.id));
  const run = async (found: Survey): Promise<void> => {
    const voter = found.voters.find(({ member }) => waiting.has(member.id));
    // Otherwise the remaining members have been removed meanwhile.
    if (!voter) return;
    const { member, endpoint, status } = voter;
    if (isSkipped?.(voter, { areExact: false })) return void waiting.delete(member.id);
    const startMs = performance.now();
    try {
      await untilCompacted(cluster.connected, endpoint);
      await untilSnapshotsEnd(cluster.metrics, voter, log);
      if (isSkipped) {
        const { client, timeoutMs } = cluster.connected;
        await refreshSizes(cluster.connected, endpoint);
        const exact = await client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint });
        if (isSkipped({ ...voter, status: exact }, { areExact: true })) return void waiting.delete(member.id);
      }
      // The waits may have taken minutes, in which another voter can have failed.
      if (performance.now() - startMs > RECHECK_AFTER_MS) await cluster.healthy(allVotersAnswer);
      await prepare?.(voter, found);
      const options = { timeoutMs: REWRITE_TIMEOUT_MS, endpoint };
      await cluster.connected.client.call(Maintenance.methods.defragment, {}, options);
    } catch (error) {
      if (isTolerated?.(voter, error)) return void waiting.delete(member.id);
      throw exitWith(ERROR, error, (reason) => terminalText(`${titleOf(member)} at ${endpoint}: ${reason}`));
    }
    waiting.delete(member.id);
    const after = await cluster.healthy(allVotersAnswer).catch((error: unknown) => {
      log(terminalText(`${endpoint}: defragmented`));
      throw error;
    });
    const afterBytes = after.voters.find((each) => each.member.id === member.id)?.status.dbSize;
    if (afterBytes === undefined)
      return log(terminalText(`${endpoint}: defragmented, and removed from the cluster meanwhile`));
    done.set(member.id, { endpoint, beforeBytes: status.dbSize, afterBytes });
    log(terminalText(`${endpoint}: defragmented from ${humanBytes(status.dbSize)} to ${humanBytes(afterBytes)}`));
  };
  const ifStopped = (): string =>
    `stopped, with ${waiting.size} ${waiting.size === 1 ? "member" : "members"} not yet defragmented`;
  const steps = chosen.map((_, i) => {
    return { title: `defragmenting member ${i + 1} of ${chosen.length}`, pauseMs: i > 0 ? pauseMs : 0, ifStopped, run };
  });
  return { steps, done };
}

export const outgrowNote = (endpoint: string): string =>
  `Skipping ${terminalText(endpoint)}: it has little to release, and etcd's defragmentation can enlarge ` +
  "a tightly packed database beyond its quota.\n";

/** Returns a line for each learner. etcd refuses to defragment one, and the quorum does not depend on it. */
export const learnerNotes = ({ learners, silent }: Survey): readonly string[] => [
  ...learners.map(
    ({ member, status }) =>
      `Skipping the learner, ${titleOf(member)}, with ${humanBytes(status.dbSize)}: to defragment it, stop it and ` +
      "run `etcdutl defrag`.\n",
  ),
  ...silent.flatMap(({ member, problem }) =>
    member.isLearner ? `Skipping the learner, ${titleOf(member)}, which ${problem}.\n` : [],
  ),
];
