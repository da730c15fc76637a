import type { RawNode } from "../../raft/index.ts";
import type { Bootstrapped } from "../bootstrap/bootstrap.ts";
import type { Environment } from "../environment.ts";
import { RAFT_INFLIGHT_MAX, RAFT_MESSAGE_BYTES_MAX } from "../limits.ts";
import type { MemberDisk } from "./member-disk.ts";

/** Raft node of this member, with its log in memory and on disk. */
export interface LocalRaft {
  readonly node: RawNode;
  readonly storage: Bootstrapped["storage"];
  readonly disk: MemberDisk;
}

/** Returns the settings of a node that a raft loop drives. */
export const raftSettings = ({ config, logger }: Pick<Environment, "config" | "logger">) => ({
  electionTicks: config.electionTicks,
  heartbeatTicks: 1,
  asyncStorageWrites: true,
  messageBytesMax: RAFT_MESSAGE_BYTES_MAX,
  inflightMessagesMax: RAFT_INFLIGHT_MAX,
  checkQuorum: true,
  checkQuorumEachTick: true,
  skipRepeatedAcks: true,
  repeatProbesEmpty: true,
  preVote: config.preVote,
  logger: logger.named?.("raft") ?? logger,
});
