/** Parts of a new member's state that `snapshot restore` and `backup` both write. */
import { hexId, utf8Bytes } from "../../lib/bytes.ts";
import { systemClock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/log.ts";
import { ConfChange, ConfChangeType, ConfState, Entry, EntryType } from "../../pb/raftpb.ts";
import type { Row } from "../pages/rows.ts";
import { encodeConfChangeContext, encodeCounter, type Member, memberToJson } from "../schema/index.ts";
import { metaKeys } from "../schema/meta.ts";
import type { Job } from "../convert/job.ts";

export const memberRow = (member: Member): Row => [utf8Bytes(hexId(member.id)), utf8Bytes(memberToJson(member))];

/** Returns the rows of `meta` that record the last applied entry. */
export const appliedRows = (applied: { readonly index: number; readonly term: number }): Row[] => [
  [metaKeys.consistentIndex, encodeCounter(applied.index)],
  [metaKeys.term, encodeCounter(applied.term)],
];

export const confStateOf = (voters: readonly Member[]): ConfState =>
  ConfState.create({ voters: voters.map(({ id }) => id) });

/** Returns the log entry that adds a voter. */
export const additionOf = (member: Member, { term, index }: { readonly term: number; readonly index: number }): Entry =>
  Entry.create({
    term,
    index,
    type: EntryType.EntryConfChange,
    data: ConfChange.encode({
      id: 0n,
      type: ConfChangeType.ConfChangeAddNode,
      nodeId: member.id,
      context: encodeConfChangeContext({ member, isPromote: false }),
    }),
  });

/** Returns options for a WAL or snapshot store, with a logger that logs only warnings and errors. */
export const quietOptions = (logger: Logger, { files }: Job) => ({
  clock: systemClock,
  logger: { ...logger, isDebugEnabled: false, debug: () => {}, info: () => {} },
  fileSystem: files,
});
