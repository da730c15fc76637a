// A member's quota, as every command must understand it.
import { humanBytes } from "@etcd-ts/cli";
import type { StatusResponse } from "@etcd-ts/client/wire";
import type { Connected } from "../context.ts";
import { readMetrics } from "./metrics.ts";

export const QUOTA_METRIC = "etcd_server_quota_backend_bytes";

/**
 * Returns the quota in bytes: infinite if it is disabled, and undefined if it is unknown. The status has it since etcd 3.6.
 * @param measured the value of {@link QUOTA_METRIC}
 */
export function quotaOf(status: StatusResponse | undefined, measured: number | undefined): number | undefined {
  const reported = status?.dbSizeQuota || measured;
  // The metric of a disabled quota is negative.
  return reported !== undefined && reported <= 0 ? Number.POSITIVE_INFINITY : reported;
}

/** Like {@link quotaOf}, but undefined for a disabled quota too. */
export function limitOf(status: StatusResponse | undefined, measured: number | undefined): number | undefined {
  const quota = quotaOf(status, measured);
  return Number.isFinite(quota) ? quota : undefined;
}

/** Like {@link quotaOf}, and reads the member's metrics if they are needed. */
export async function quotaBytes(
  connected: Connected,
  { endpoint, status }: { readonly endpoint: string; readonly status: StatusResponse },
): Promise<number | undefined> {
  return quotaOf(
    status,
    status.dbSizeQuota ? undefined : (await readMetrics(connected, endpoint))?.value(QUOTA_METRIC),
  );
}

/** Continues a size, as in `7.5 MB of 8.0 MB`. */
export const quotaText = (quota: number | undefined): string =>
  quota === undefined ? "of an unknown quota" : Number.isFinite(quota) ? `of ${humanBytes(quota)}` : "without a quota";

/** Below this share of its quota, a database has room for further writes. */
export const ROOM_PERCENT = 80;

/** Returns whether every database is known to take less than this share of its quota. */
export const haveRoom = (sizes: readonly { size: number; quota: number | undefined }[], percent: number): boolean =>
  sizes.length > 0 && sizes.every(({ size, quota = 0 }) => size * 100 < percent * quota);

/** @param hasHidden some members run, but their sizes are unknown */
export const disarmIsEnough = (percent: number, hasHidden: boolean): string =>
  `Every member that answers is below ${percent}% of its quota${hasHidden ? ". If the others are too," : ", so"} \`etcdctl alarm disarm\` is enough, and keeps the history`;

/** etcd fills its pages less than `etcdutl` does. Rewriting our file can make it up to half as large again. */
const GROWTH_MAX = 1.5;

export const isTight = ({ dbSize, dbSizeInUse }: StatusResponse): boolean => dbSize - dbSizeInUse < 0.02 * dbSize;

/** Returns whether etcd's defragmentation could take a database from below this size to above it. */
export const mayExceed = ({ dbSize, dbSizeInUse }: StatusResponse, bytes: number): boolean =>
  dbSize < bytes && GROWTH_MAX * dbSizeInUse > bytes;

export const mayOutgrow = (status: StatusResponse, quota: number): boolean =>
  isTight(status) && mayExceed(status, quota);
