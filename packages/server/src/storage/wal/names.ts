/** Names of segment files: `<sequence>-<first index>.wal`, both as 16 hex digits. */
import path from "node:path";
import { hex16 } from "../../lib/bytes.ts";
import type { Logger } from "../../lib/log.ts";
import { type FileSystem, hasCode, LOST_AND_FOUND } from "../file-system.ts";
import { WalError } from "./types.ts";

export interface SegmentName {
  readonly name: string;
  readonly sequence: number;
  /**
   * Next log index when the segment was created, or the index of the snapshot with which it begins. Entries that
   * overwrite an earlier leader's may have lower indexes.
   */
  readonly firstIndex: number;
}

export function segmentName(sequence: number, firstIndex: number): SegmentName {
  return { name: `${hex16(sequence)}-${hex16(firstIndex)}.wal`, sequence, firstIndex };
}

export function parseSegmentName(name: string): SegmentName | undefined {
  const match = /^([0-9a-f]{16})-([0-9a-f]{16})\.wal$/.exec(name);
  if (!match) return undefined;
  const sequence = Number.parseInt(match[1] as string, 16);
  const firstIndex = Number.parseInt(match[2] as string, 16);
  return Number.isSafeInteger(sequence) && Number.isSafeInteger(firstIndex)
    ? { name, sequence, firstIndex }
    : undefined;
}

/** Returns whether a name is that of a segment, or of a file that becomes one. */
export const isLogFile = (name: string): boolean =>
  /^(?:[0-9a-f]{16}-[0-9a-f]{16}\.wal(?:\.tmp)?|[01]\.tmp)$/.test(name);

/** Returns all segments of a directory in order. Throws WalError "notFound" if there are none. */
export async function listSegments(files: FileSystem, dir: string, logger: Logger): Promise<SegmentName[]> {
  let names: string[];
  try {
    names = await files.list(dir);
  } catch (error) {
    if (hasCode(error, "ENOENT")) throw new WalError("notFound", `wal: file not found: ${dir}`, { cause: error });
    throw error;
  }
  const segments: SegmentName[] = [];
  for (const name of names) {
    const segment = parseSegmentName(name);
    if (segment) segments.push(segment);
    else if (!name.endsWith(".tmp") && name !== LOST_AND_FOUND) {
      logger.warn("ignored file in WAL directory", { path: path.join(dir, name) });
    }
  }
  if (segments.length === 0) throw new WalError("notFound", `wal: file not found: ${dir}`);
  return segments;
}

/** Returns the segments needed to read from `index` on: the last one starting at or before it, and all later ones. */
export function selectSegments(segments: readonly SegmentName[], index: number): SegmentName[] {
  const start = segments.findLastIndex((segment) => segment.firstIndex <= index);
  if (start < 0) throw new WalError("notFound", `wal: file not found: no segment begins at or before index ${index}`);
  const selected = segments.slice(start);
  for (let i = 1; i < selected.length; i++) {
    const before = selected[i - 1] as SegmentName;
    const after = selected[i] as SegmentName;
    if (after.sequence !== before.sequence + 1) {
      throw new WalError(
        "sequenceGap",
        `wal: file not found: segments are missing between ${before.name} and ${after.name}`,
      );
    }
  }
  return selected;
}
