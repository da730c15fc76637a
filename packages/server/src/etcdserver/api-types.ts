// Types of the requests that api, gateway and transport make to a running member.
import type { Credentials } from "../auth/index.ts";
import type { Outcome } from "../lib/wait.ts";
import type { AnswerPiece } from "../mvcc/index.ts";

/**
 * Identity and lifetime of a request. The rpc layer answers cancelled and timed-out calls; the signal only ends the
 * server's wait for the result.
 */
export interface RequestContext extends Credentials {
  /** Calls back when the request is over. */
  whenOver?(callback: () => void): void;
  /** Identifies the connection; long reads are scheduled fairly among connections. */
  readonly client?: string | undefined;
  readonly source?: RequestSource | undefined;
}

/** The call behind a request, for the audit log. */
export interface RequestSource {
  /** `/package.Service/Method` */
  readonly path: string;
  readonly peer: {
    readonly address: string;
    readonly commonName: string | undefined;
    readonly gatewayCommonName?: string | undefined;
  };
}

/** The backend as a `.db` file of etcd. The receiver closes it. */
export interface SnapshotStream {
  /** Size without the SHA-256 that the API appends. */
  readonly totalBytes: number;
  /** Chunks of 256 KiB, produced on demand. Their bytes are valid until the next chunk is requested. */
  chunks(): AsyncIterable<Uint8Array>;
  /** Hash of the whole file, available after the last chunk; only for client snapshots. */
  sha256(): Uint8Array;
  close(): Promise<void>;
}

/** Result of a proposed request. Some refusals are thrown synchronously. */
export type Answer<T> = Promise<T> | Outcome<T>;

/** An encoded response, header included, as consecutive pieces; stored values are not decoded. */
export interface EncodedAnswer {
  readonly pieces: readonly AnswerPiece[];
  /** Number of keys that a range request found. */
  readonly count?: number | undefined;
}

/** Current raft state for health checks, metrics and Status. */
export interface RaftView {
  readonly leaderId: bigint;
  readonly term: number;
  readonly committedIndex: number;
  readonly appliedIndex: number;
  readonly isLearner: boolean;
  readonly isLeader: boolean;
}
