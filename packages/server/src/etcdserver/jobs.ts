// Background jobs of a member that involve several of its components.
import { AlarmType } from "@etcd-ts/client/wire";
import type { ApplyLoop } from "./apply/apply-loop.ts";
import { runAutoCompaction } from "./auto-compaction.ts";
import { CorruptionChecker, runCorruptionChecks } from "./corruption.ts";
import { fastForwardElection } from "./fast-forward.ts";
import type { RaftLoop } from "./raft-loop.ts";
import { requestTimeoutMs } from "../config/index.ts";
import type { DepsWith } from "./server-deps.ts";

interface JobDeps extends DepsWith<"applied" | "proposals" | "reads" | "transport"> {
  readonly apply: ApplyLoop;
  readonly raft: RaftLoop;
}

/** Starts the jobs; each runs until it is done or `stop` is aborted. */
export function startJobs(deps: JobDeps, stop: AbortSignal): Promise<void>[] {
  const jobs = [runFastForward(deps, stop), watchCorruption(deps, stop)];
  if (deps.config.autoCompactionRetention > 0) jobs.push(compactAutomatically(deps, stop));
  return jobs;
}

function runFastForward(deps: JobDeps, stop: AbortSignal): Promise<void> {
  const { apply, applied, clock, cluster, config, logger, raft, storage, transport } = deps;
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
      activePeers: () => cluster.members().filter(({ id }) => transport.activeSinceMs(id) !== undefined).length,
      campaign: () => raft.call((node) => node.campaign()),
      // With a leader there is nothing to skip, and a leader measures the activity of followers by its own ticks.
      advance: (ticks) =>
        raft.call((node) => {
          for (let i = 0; i < ticks && raft.leaderId === 0n; i++) node.tick();
        }),
    },
    stop,
  );
}

function watchCorruption(jobDeps: JobDeps, stop: AbortSignal) {
  const { clock, cluster, config, logger, proposals, raft, reads, store, transport } = jobDeps;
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
    raiseCorrupt: () => void proposals.raiseAlarm({ memberId: 0n, alarm: AlarmType.Corrupt }),
  };
  return runCorruptionChecks(new CorruptionChecker(deps), config, deps, stop);
}

function compactAutomatically({ clock, config, logger, proposals, raft, store }: JobDeps, stop: AbortSignal) {
  return runAutoCompaction(
    {
      clock,
      logger,
      mode: config.autoCompactionMode,
      retention: config.autoCompactionRetention,
      currentRevision: () => store.currentRevision,
      isLeader: () => raft.isLeader,
      compact: async (revision) => proposals.proposeLocally({ compaction: { revision, physical: false } }),
    },
    stop,
  );
}
