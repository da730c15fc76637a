// The two halves of `inspect`, for `etcdctl cluster`: each host traces its own directory, and one machine compares.
import fs from "node:fs";
import { text } from "node:stream/consumers";
import { ERROR, SUCCESS } from "@etcd-ts/cli";
import { COMPARE_ARGUMENT, type ComparedCopy, type ComparisonAnswer, ENTRIES_ARGUMENT } from "@etcd-ts/cli/operations";
import {
  compareTraces,
  DataDirLockedError,
  entriesToRead,
  KEPT_PREFIX,
  NoDatabaseError,
  OfflineError,
  offlineErrorText,
  readEntries,
  type TracedCopy,
  traceOfRunning,
  traceOfStopped,
  verifyBareDir,
  verifyDataDir,
} from "@etcd-ts/server/storage";
import { memberJson } from "./commands/check-member.ts";
import type { ToolIo } from "./context.ts";
import { hex } from "./print.ts";
import { withoutSuspicion } from "./verify-losses.ts";

/** Names what may be the missing member, such as `member.old`. */
function withRenamedMembers(error: NoDatabaseError, dataDir: string): OfflineError {
  const names = fs.readdirSync(dataDir).filter((name) => /^member./.test(name) && !name.startsWith(KEPT_PREFIX));
  if (names.length === 0) return error;
  return new OfflineError(`${error.message}. The member's data may be in ${names.join(" or ")}`, { cause: error });
}

/** Returns an empty text for a directory that has nothing but data that was given up earlier. */
async function trace(dataDir: string, walDir: string, revisions: readonly number[]): Promise<string> {
  const dir = { dataDir, walDir };
  if (!fs.statSync(dataDir, { throwIfNoEntry: false }) || verifyBareDir(dir, { ignoresKept: true })) return "";
  try {
    const verified = await withoutSuspicion(await verifyDataDir(dir), { ...dir, source: dataDir }, {});
    return await traceOfStopped(dir, verified, revisions);
  } catch (error) {
    if (error instanceof DataDirLockedError) return traceOfRunning(dir, revisions);
    throw error instanceof NoDatabaseError ? withRenamedMembers(error, dataDir) : error;
  }
}

const copyJson = (copy: TracedCopy): ComparedCopy => ({
  at: copy.at,
  problem: copy.problem,
  isUnproven: copy.isUnproven === true,
  lastTerm: copy.verified.lastTerm,
  lastIndex: Math.max(copy.verified.lastIndex, copy.committedIndex),
  sizeBytes: copy.verified.sizeBytes,
  alarms: copy.alarms.map(({ alarm, memberId }) => ({ alarm, memberId: hex(memberId) })),
  isAuthEnabled: copy.isAuthEnabled,
});

export function compare(traces: readonly string[], earlierCommits: readonly number[]): ComparisonAnswer {
  const unread = entriesToRead(traces).flatMap((request, at) =>
    request ? { at, request: JSON.stringify(request) } : [],
  );
  if (unread.length > 0) return { clusters: [], unread };

  const clusters = compareTraces(traces, earlierCommits).map(({ clusterId, copies, source, base }) => ({
    id: clusterId === undefined ? undefined : hex(clusterId),
    source: source.at,
    base: base && { copy: base.at, database: base.verified.database },
    hasKeys: copies.some(({ isKeyless }) => !isKeyless),
    members: (source.members ?? []).map(memberJson),
    copies: copies.map(copyJson),
  }));
  return { clusters };
}

export async function answerComparison(io: ToolIo): Promise<number> {
  const [argument, ...words] = io.argv;
  const [dataDir = "", walDir = "", ...revisions] = words;
  try {
    if (argument === ENTRIES_ARGUMENT) io.out.write(await readEntries(JSON.parse(words[0] ?? "")));
    else if (argument !== COMPARE_ARGUMENT) io.out.write(await trace(dataDir, walDir, revisions.map(Number)));
    else io.out.write(JSON.stringify(compare((await text(io.input.pieces())).split("\n"), words.map(Number))));
    return SUCCESS;
  } catch (error) {
    io.err.write(`Error: ${offlineErrorText(error)}\n`);
    return ERROR;
  }
}
