/**
 * Speeds up the first election. Otherwise, a newly started member would wait a full election timeout even if the
 * cluster has no leader. A single member campaigns immediately. In a larger cluster, the member skips all but two
 * ticks of the election timeout once it is connected to at least two peers. A new cluster has no leader to wait for, so
 * one of its members campaigns as soon as it is connected to a quorum.
 */
import { hexId } from "../../lib/bytes.ts";
import { goDuration } from "../../lib/go-format.ts";
import type { Environment } from "../environment.ts";

/** Time to wait for connections; without them, an election cannot succeed. Same value as in etcd. */
const CONNECT_TIMEOUT_MS = 5000;
const POLL_INTERVAL_MS = 50;
const FIRST_CANDIDATE_POLL_MS = 10;

export interface FastForwardDeps extends Pick<Environment, "clock" | "logger"> {
  readonly memberId: bigint;
  readonly electionTicks: number;
  readonly tickMs: number;
  /** `--initial-election-tick-advance`; has no effect for a single member. */
  readonly isEnabled: boolean;
  /** Resolves when everything committed before the start is applied, because that may change the membership. */
  readonly caughtUp: Promise<void>;
  /** Returns whether this member is the only voter. */
  isAlone(): boolean;
  /** Returns whether the cluster has never had an election, and this is the one member that should begin it. */
  isFirstCandidate(): boolean;
  /** Returns whether this member and its connected peers are a quorum. */
  reachesQuorum(): boolean;
  /** Returns the number of currently connected peers. */
  activePeers(): number;
  campaign(): void;
  advance(ticks: number): void;
}

/** Runs once; stops early if the signal is aborted. */
export async function fastForwardElection(deps: FastForwardDeps, signal: AbortSignal): Promise<void> {
  const { clock, logger, memberId, electionTicks, tickMs } = deps;
  const fields = (ticks: number) => ({
    "local-member-id": hexId(memberId),
    "forward-ticks": ticks,
    "forward-duration": goDuration(ticks * tickMs),
    "election-ticks": electionTicks,
    "election-timeout": goDuration(electionTicks * tickMs),
  });
  try {
    await deps.caughtUp;
    if (deps.isAlone()) {
      logger.info("started as single-node; fast-forwarding election ticks", fields(electionTicks - 1));
      deps.campaign();
      return;
    }
    if (!deps.isEnabled) {
      logger.info("skipping initial election tick advance", { "election-ticks": electionTicks });
      return;
    }
    logger.info("starting initial election tick advance", { "election-ticks": electionTicks });
    const pollMs = deps.isFirstCandidate() ? FIRST_CANDIDATE_POLL_MS : POLL_INTERVAL_MS;
    for (let waitedMs = 0; waitedMs < CONNECT_TIMEOUT_MS; waitedMs += pollMs) {
      await clock.sleep(pollMs, signal);
      if (deps.isFirstCandidate() && deps.reachesQuorum()) {
        logger.info("initialized peer connections; starting the first election", {
          "local-member-id": hexId(memberId),
        });
        deps.campaign();
        return;
      }
      const active = deps.activePeers();
      // One connection is not enough: a cluster of two needs both members anyway, and in a larger one more will follow.
      if (active <= 1) continue;
      const ticks = Math.max(0, electionTicks - 2);
      logger.info("initialized peer connections; fast-forwarding election ticks", {
        ...fields(ticks),
        "active-remote-members": active,
      });
      deps.advance(ticks);
      return;
    }
  } catch {
    // The server has stopped.
  }
}
