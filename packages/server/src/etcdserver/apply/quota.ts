/**
 * Size quota of the backend. A request's cost is an estimate of how much it adds to the file. Requests without cost
 * (reads, deletes, compaction) are always allowed, because they are needed to get below the quota again.
 */
import type { PutRequest, RequestOp, TxnRequest } from "@etcd-ts/client/wire";
import { humanBytes } from "../../lib/go-format.ts";
import type { Logger } from "../../lib/log.ts";
import { DEFAULT_QUOTA_BYTES, RECOMMENDED_QUOTA_BYTES_MAX } from "../limits.ts";

/** Overhead of a key and of a lease in bytes. */
const KEY_OVERHEAD_BYTES = 256;
export const LEASE_OVERHEAD_BYTES = 64;

const MAP_QUOTAS = 2;
const MAP_BYTES_MIN = 2 ** 30;

export interface Quota {
  /** Quota in bytes; 0: no quota. */
  readonly limitBytes: number;
  allows(costBytes: number): boolean;
}

/** `configuredBytes`: 0 for the default, negative for no quota. Logs the resulting quota. */
export function createQuota(configuredBytes: number, sizeBytes: () => number, logger: Logger): Quota {
  const name = { "quota-name": "v3-applier" };
  if (configuredBytes < 0) {
    logger.info("disabled backend quota", { ...name, "quota-size-bytes": configuredBytes });
    return { limitBytes: 0, allows: () => true };
  }
  const limitBytes = configuredBytes === 0 ? DEFAULT_QUOTA_BYTES : configuredBytes;
  const size = { "quota-size-bytes": limitBytes, "quota-size": humanBytes(limitBytes) };
  if (limitBytes > RECOMMENDED_QUOTA_BYTES_MAX) {
    logger.warn("quota exceeds the maximum value", {
      ...name,
      ...size,
      "quota-maximum-size-bytes": RECOMMENDED_QUOTA_BYTES_MAX,
      "quota-maximum-size": humanBytes(RECOMMENDED_QUOTA_BYTES_MAX),
    });
  }
  logger.info(`enabled backend quota${configuredBytes === 0 ? " with default value" : ""}`, { ...name, ...size });
  return {
    limitBytes,
    allows: (costBytes) => costBytes === 0 || sizeBytes() + costBytes < limitBytes,
  };
}

/** Returns the address space to map for a database. Deletions, and pages that readers pin, can exceed the quota. */
export function mapBytesFor(configuredBytes: number): number | undefined {
  if (configuredBytes < 0) return undefined;
  return Math.max(MAP_BYTES_MIN, MAP_QUOTAS * (configuredBytes || DEFAULT_QUOTA_BYTES));
}

export function costOfPut(request: PutRequest): number {
  return KEY_OVERHEAD_BYTES + request.key.length + request.value.length;
}

/** Returns the cost of the more expensive branch, including nested transactions. */
export function costOfTxn(request: TxnRequest): number {
  return Math.max(costOfOps(request.success), costOfOps(request.failure));
}

function costOfOps(ops: readonly RequestOp[]): number {
  let cost = 0;
  for (const { request } of ops) {
    if (request?.kind === "requestPut") cost += costOfPut(request.value);
    else if (request?.kind === "requestTxn") cost += costOfTxn(request.value);
  }
  return cost;
}
