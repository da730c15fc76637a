/** The two encodings of a configuration change, and the transition that each one requests. */
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import {
  ConfChange,
  type ConfChangeSingle,
  ConfChangeTransition,
  ConfChangeTransitionInfo,
  ConfChangeType,
  ConfChangeTypeInfo,
  ConfChangeV2,
  type Entry,
  EntryType,
} from "../../pb/raftpb.ts";
import { ConfChangeError } from "./changer.ts";

export type AnyConfChange = ConfChange | ConfChangeV2;

function isV2(change: AnyConfChange): change is ConfChangeV2 {
  return "changes" in change;
}

export function asV2(change: AnyConfChange): ConfChangeV2 {
  if (isV2(change)) return change;
  return {
    transition: ConfChangeTransition.ConfChangeTransitionAuto,
    changes: [{ type: change.type, nodeId: change.nodeId }],
    context: change.context,
  };
}

/**
 * Encodes a change as an entry. `undefined` stands for the empty change that leaves a joint configuration. Its entry
 * has no data, so the size limit never refuses it.
 */
export function confChangeEntry(change: AnyConfChange | undefined): { type: number; data: Uint8Array | undefined } {
  if (!change) return { type: EntryType.EntryConfChangeV2, data: undefined };
  return isV2(change)
    ? { type: EntryType.EntryConfChangeV2, data: ConfChangeV2.encode(change) }
    : { type: EntryType.EntryConfChange, data: ConfChange.encode(change) };
}

/** Returns the change in an entry, or undefined for a normal entry. Throws WireError if it is malformed. */
export function decodeConfChange(entry: Entry): AnyConfChange | undefined {
  switch (entry.type) {
    case EntryType.EntryConfChange:
      return ConfChange.decode(entry.data ?? EMPTY_BYTES);
    case EntryType.EntryConfChangeV2:
      return ConfChangeV2.decode(entry.data ?? EMPTY_BYTES);
    default:
      return undefined;
  }
}

export function wantsToLeaveJoint(change: ConfChangeV2): boolean {
  return change.transition === ConfChangeTransition.ConfChangeTransitionAuto && change.changes.length === 0;
}

/** Returns undefined if a simple change is sufficient. */
export function wantsToEnterJoint(change: ConfChangeV2): { autoLeave: boolean } | undefined {
  switch (change.transition) {
    case ConfChangeTransition.ConfChangeTransitionAuto:
      return change.changes.length > 1 ? { autoLeave: true } : undefined;
    case ConfChangeTransition.ConfChangeTransitionJointImplicit:
      return { autoLeave: true };
    case ConfChangeTransition.ConfChangeTransitionJointExplicit:
      return { autoLeave: false };
    default:
      throw new ConfChangeError(`unknown transition: ${change.transition}`);
  }
}

const LETTERS: ReadonlyMap<string, number> = new Map([
  ["v", ConfChangeType.ConfChangeAddNode],
  ["l", ConfChangeType.ConfChangeAddLearnerNode],
  ["r", ConfChangeType.ConfChangeRemoveNode],
  ["u", ConfChangeType.ConfChangeUpdateNode],
]);

/** Parses changes such as `v1 l2 r3 u4`: add a voter, add a learner, remove, update. */
export function parseConfChanges(text: string): ConfChangeSingle[] {
  const words = text.trim() === "" ? [] : text.trim().split(/ +/);
  return words.map((word) => {
    if (word.length < 2) throw new ConfChangeError(`unknown token ${word}`);
    const type = LETTERS.get(word[0] as string);
    if (type === undefined || !/^\d+$/.test(word.slice(1))) throw new ConfChangeError(`unknown input: ${word}`);
    return { type, nodeId: BigInt(word.slice(1)) };
  });
}

export function confChangesText(changes: readonly ConfChangeSingle[]): string {
  const letterOf = (type: number) => [...LETTERS].find(([, one]) => one === type)?.[0] ?? "unknown";
  return changes.map(({ type, nodeId }) => `${letterOf(type)}${nodeId}`).join(" ");
}

/** Formats a change as Go prints the struct, for a log line. */
export function confChangeGoText(change: AnyConfChange): string {
  const typeName = (type: number) => ConfChangeTypeInfo.nameOf[type] ?? String(type);
  const bytes = (data: Uint8Array | undefined) => `[${data ? [...data].join(" ") : ""}]`;
  if (!isV2(change)) {
    return `{${typeName(change.type)} ${change.nodeId} ${bytes(change.context)} ${change.id}}`;
  }
  const transition = ConfChangeTransitionInfo.nameOf[change.transition] ?? String(change.transition);
  const singles = change.changes.map(({ type, nodeId }) => `{${typeName(type)} ${nodeId}}`).join(" ");
  return `{${transition} [${singles}] ${bytes(change.context)}}`;
}
