// Finds out whether something other than the current keys fills a database.
import { humanBytes, type Report, sentence } from "@etcd-ts/cli";
import { KV, type StatusResponse } from "@etcd-ts/client/wire";
import { scanPages } from "@etcd-ts/sources";
import { prefixRange } from "../../args/keys.ts";
import { COMPACT_COMMAND, type CurrentKeys, canFill, NOTABLE_BYTES } from "../../members/history.ts";
import type { Connected } from "../../context.ts";
import { memberKeys } from "../../sources/cluster-keys.ts";

/** The scan delays an error during an outage, so it gives up beyond this. */
const SCAN_BYTES_MAX = 64_000_000;

/** Returns the bytes of the current keys if they are too few to fill the database; undefined if not, or if unknown. */
export async function bytesOfFewKeys(connected: Connected, databaseBytes: number): Promise<number | undefined> {
  const source = memberKeys(connected, { serializable: true });
  const current = { keys: 0, bytes: 0 };
  try {
    for await (const { kvs } of scanPages(source, prefixRange(new Uint8Array(0)), { revision: 0, keysOnly: false })) {
      current.keys += kvs.length;
      for (const { key, value } of kvs) current.bytes += key.length + value.length;
      if (canFill(current, databaseBytes) || current.bytes > SCAN_BYTES_MAX) return undefined;
    }
  } catch {
    // The caller has an error of its own to report.
    return undefined;
  }
  return current.bytes;
}

/** Names the history if it takes most of the space in use. @param current all keys of the member */
export async function remainderReport(
  { client, timeoutMs }: Connected,
  { dbSizeInUse, header }: StatusResponse,
  current: CurrentKeys,
): Promise<Report> {
  if (dbSizeInUse < NOTABLE_BYTES || canFill(current, dbSizeInUse)) return [];

  // After a compaction, an idle etcd still counts the freed pages as in use.
  const earlier = { key: Uint8Array.of(0), revision: (header?.revision ?? 0) - 1, countOnly: true, serializable: true };
  const [read] = await Promise.allSettled([client.call(KV.methods.range, earlier, { timeoutMs })]);
  if (read.status === "rejected") return [];
  return sentence(
    `The other ${humanBytes(dbSizeInUse - current.bytes)} in use are history and unused parts of pages. ` +
      `To compact the history and release that space, see \`${COMPACT_COMMAND}\`.`,
  );
}
