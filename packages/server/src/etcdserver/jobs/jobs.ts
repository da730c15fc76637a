// Background jobs of a member that involve several of its components.
import { AlarmType } from "@etcd-ts/client/wire";
import { quorumOf } from "../../lib/quorum.ts";
import type { ApplyLoop } from "../apply/apply-loop.ts";
import { runAutoCompaction } from "./auto-compaction.ts";
import { CorruptionChecker, runCorruptionChecks } from "./corruption.ts";
import { fastForwardElection } from "./fast-forward.ts";
import { handOverWhileDiskStalls } from "./stalled-disk.ts";
import type { Leadership } from "../consensus/leadership.ts";
import type { RaftLoop } from "../consensus/raft-loop.ts";
import { requestTimeoutMs } from "../../config/index.ts";
import type { Proposals } from "../consensus/proposals.ts";
import type { Reads } from "../services/reads.ts";
import type { Transport } from "../transport.ts";
import type { IndexWaiters } from "../consensus/waiters.ts";
import type { Environment } from "../environment.ts";
import type { StateMachine } from "../apply/state-machine.ts";
import type { LocalRaft } from "../consensus/local-raft.ts";

interface JobDeps {
  readonly env: Environment;
  readonly state: Omit<StateMachine, "alarms" | "quota">;
  readonly applied: IndexWaiters;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly transport: Transport;
  readonly storage: LocalRaft["storage"];
  readonly apply: ApplyLoop;
  readonly raft: RaftLoop;
}

/** Term of the entries with which a new cluster begins. Its first election leads to the next. */
const FIRST_TERM = 1;

/** Starts the jobs; each runs until it is done or `stop` is aborted. */
export function startJobs(deps: JobDeps, stop: AbortSignal): Promise<void>[] {
  const indexes = {
    committedIndex: () => deps.raft.committedIndex,
    savedIndex: () => deps.storage.lastIndex(),
    waitingIndex: () => (deps.state.backend.usage.isWaitingForDisk ? deps.apply.appliedIndex : undefined),
  };
  const jobs = [
    runFastForward(deps, stop),
    watchCorruption(deps, stop),
    handOverWhileDiskStalls({ ...deps, ...indexes }, stop),
  ];
  if (deps.env.config.autoCompactionRetention > 0) jobs.push(compactAutomatically(deps, stop));
  return jobs;
}

function runFastForward(deps: JobDeps, stop: AbortSignal): Promise<void> {
  const { apply, applied, raft, storage, transport } = deps;
  const { clock, config, logger } = deps.env;
  const { cluster } = deps.state;
  const isActive = (id: bigint) => transport.activeSinceMs(id) !== undefined;
  return fastForwardElection(
    {
      clock,
      logger,
      memberId: cluster.localId,
      electionTicks: config.electionTicks,
      tickMs: config.tickMs,
      isEnabled: config.initialElectionTickAdvance,
      caughtUp: applied.wait(storage.initialState().hardState.commit),
      isAlone: () => {
        const { voters } = apply.confState;
        return voters.length === 1 && voters[0] === cluster.localId;
      },
      isFirstCandidate: () =>
        raft.term === FIRST_TERM &&
        raft.leaderId === 0n &&
        apply.confState.voters.includes(cluster.localId) &&
        apply.confState.voters.every((id) => id >= cluster.localId),
      reachesQuorum: () => {
        const { voters } = apply.confState;
        return voters.filter((id) => id === cluster.localId || isActive(id)).length >= quorumOf(voters.length);
      },
      activePeers: () => cluster.members().filter(({ id }) => isActive(id)).length,
      campaign: () => raft.call((node) => node.campaign()),
      // Stop once a leader is known: extra ticks are useless then, and on a leader they make followers look inactive.
      advance: (ticks) =>
        raft.call((node) => {
          for (let i = 0; i < ticks && raft.leaderId === 0n; i++) node.tick();
        }),
    },
    stop,
  );
}

function watchCorruption(jobDeps: JobDeps, stop: AbortSignal) {
  const { proposals, raft, reads, transport } = jobDeps;
  const { clock, config, logger } = jobDeps.env;
  const { cluster, store } = jobDeps.state;
  const deps = {
    clock,
    logger,
    memberId: cluster.localId,
    requestTimeoutMs: requestTimeoutMs(config),
    isLeader: () => raft.isLeader,
    members: () => cluster.members(),
    hashKv: (revision: number, signal?: AbortSignal) => store.hashKv(revision, { signal }),
    compactionHashes: () => store.compactionHashes,
    peerHashKv: (url: string, revision: number, signal: AbortSignal) => transport.hashKv(url, revision, signal),
    linearizableRead: (signal: AbortSignal) => reads.linearizable({ signal }),
    raiseCorrupt: (outliers: readonly bigint[]) => {
      const named = cluster.release.namesCorruptMember && outliers.length > 0 ? outliers : [0n];
      for (const memberId of named) void proposals.raiseAlarm({ memberId, alarm: AlarmType.Corrupt });
    },
  };
  return runCorruptionChecks(new CorruptionChecker(deps), config, deps, stop);
}

function compactAutomatically({ env, proposals, raft, state }: JobDeps, stop: AbortSignal) {
  const { clock, config, logger } = env;
  return runAutoCompaction(
    {
      clock,
      logger,
      mode: config.autoCompactionMode,
      retention: config.autoCompactionRetention,
      currentRevision: () => state.store.currentRevision,
      isLeader: () => raft.isLeader,
      compact: async (revision) => proposals.proposeLocally({ compaction: { revision, physical: false } }),
    },
    stop,
  );
}
