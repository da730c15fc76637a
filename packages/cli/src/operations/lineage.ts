// The facts that tell whether one snapshot is a later state of another, and their form in a gzip header or in metadata.
import fs from "node:fs";

export interface Lineage {
  /** In hexadecimal. */
  readonly memberIds: readonly string[];
  /** Members that the cluster had before. Only a database has them, and a restore drops them. */
  readonly removedIds?: readonly string[];
  readonly revision: number;
  /** The last applied raft entry. A restore resets it, even if it bumps the revision. */
  readonly index: number;
}

export const sharesMember = (a: Lineage, b: Lineage): boolean => a.memberIds.some((id) => b.memberIds.includes(id));

/**
 * Returns whether `later` has removed every member that `earlier` has or had. Some are not enough, because a cluster
 * that was split off with --force-new-cluster has removed those of the other half.
 */
function isRenewalOf({ memberIds, removedIds }: Lineage, later: Lineage): boolean {
  if (memberIds.length === 0 || !removedIds) return false;
  return [...memberIds, ...removedIds].every((id) => later.removedIds?.includes(id));
}

/** Returns why `later` does not continue `earlier`, as words that follow "because"; undefined if it does. */
export function breakBetween(earlier: Lineage, later: Lineage): string | undefined {
  // A database that a restore has just written lists no member.
  const listsMembers = earlier.memberIds.length + later.memberIds.length > 0;
  if (listsMembers && !sharesMember(earlier, later) && !isRenewalOf(earlier, later)) {
    return "it shares no member with the new one";
  }
  if (later.revision < earlier.revision) {
    return `it has revision ${earlier.revision}, and the new one has only ${later.revision}`;
  }
  if (later.revision > earlier.revision && later.index < earlier.index) {
    return `it has raft index ${earlier.index}, and the new one has only ${later.index}, as after a restore`;
  }
  return undefined;
}

export const lineageText = ({ revision, index, memberIds }: Lineage): string =>
  [revision, index, ...memberIds].join(",");

export function parseLineage(text = ""): Lineage | undefined {
  if (!/^\d+,\d+(?:,[0-9a-f]+)*$/.test(text)) return undefined;
  const [revision, index, ...memberIds] = text.split(",");
  return { revision: Number(revision), index: Number(index), memberIds };
}

/** Deflate, the flag FEXTRA, no name and no time, the fastest level, Unix. */
const GZIP_START = Buffer.of(0x1f, 0x8b, 8, 4, 0, 0, 0, 0, 4, 3);
/** The ID of the only subfield (RFC 1952, 2.3.1.1). */
const SUBFIELD = "ET";
const TEXT_OFFSET = GZIP_START.length + 6;
const HEADER_BYTES_MAX = 4096;

/** Returns a gzip header that carries the lineage, so that nobody has to inflate the file for it. */
export function gzipHeaderOf(lineage: Lineage): Uint8Array {
  const text = lineageText(lineage);
  const header = Buffer.alloc(TEXT_OFFSET + text.length);
  let at = GZIP_START.copy(header);
  at = header.writeUInt16LE(4 + text.length, at);
  at += header.write(SUBFIELD, at);
  at = header.writeUInt16LE(text.length, at);
  header.write(text, at);
  return header;
}

/** Returns undefined for a file without such a header. */
export function lineageInGzipHeader(file: string): Lineage | undefined {
  const head = Buffer.alloc(HEADER_BYTES_MAX);
  const descriptor = fs.openSync(file, "r");
  try {
    fs.readSync(descriptor, head);
  } finally {
    fs.closeSync(descriptor);
  }
  const lineage = parseLineage(head.toString("latin1", TEXT_OFFSET, TEXT_OFFSET + head.readUInt16LE(TEXT_OFFSET - 2)));
  const expected = lineage && gzipHeaderOf(lineage);
  return expected && head.subarray(0, expected.length).equals(expected) ? lineage : undefined;
}
