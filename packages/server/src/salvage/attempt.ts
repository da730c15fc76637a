/** Rebuilds the state from one tree and the log, and collects the doubts about the result. */
import { equalBytes } from "../lib/bytes.ts";
import { isTombstoneKey, keyOfKeyValue, mainOfRevisionKey, readConsistentIndex } from "../storage/index.ts";
import { type DatabaseRemains, metaKeys, type Tree } from "../storage/internal.ts";
import type { Base } from "./base.ts";
import { crossCheck } from "./cross-check.ts";
import { appendSpan, Doubts } from "./doubts.ts";
import type { Evidence } from "./evidence.ts";
import { type History, readHistory } from "./history.ts";
import { Leases } from "./leases.ts";
import { LOST_ENTRIES, type Replayed, replay } from "./replay.ts";
import { LOOSE, TOMBSTONE, UNSURE } from "./rows.ts";
import { Scratch, type Tables } from "./scratch.ts";
import type { Match } from "./timeline.ts";

export interface Candidate {
  readonly database: DatabaseRemains | undefined;
  /** Undefined if no root is left. */
  readonly tree: Tree | undefined;
  /** The state is empty before the first entry, and the leaves of the database only confirm the result. */
  readonly isLogAlone?: boolean;
}

export interface Attempt extends AsyncDisposable {
  readonly candidate: Candidate;
  readonly base: Base;
  /** The rows up to the revision of the base. The later ones are in the scratch member. */
  readonly order: readonly number[];
  readonly replayed: Replayed;
  /** The history up to this revision is incomplete. */
  readonly incompleteUpTo: number;
}

const NO_TABLES: Tables = new Map();
const RULE_TABLES = ["auth", "authUsers", "authRoles"];
const TABLE_CONTENTS: Readonly<Record<string, string>> = {
  alarm: "alarms",
  auth: "the setting of authentication",
  authRoles: "roles",
  authUsers: "users",
  lease: "leases",
};

const metaOf = (tables: Tables, key: Uint8Array): Uint8Array | undefined =>
  tables.get("meta")?.find((row) => equalBytes(row[0], key))?.[1];

/** Returns the last entry that a tree contains. */
export const appliedOf = ({ tables }: Pick<Tree, "tables">) =>
  readConsistentIndex({ peek: (_, key) => metaOf(tables, key) });

function compactRevisionOf(tables: Tables): number {
  const stored = [metaKeys.scheduledCompactRevision, metaKeys.finishedCompactRevision].map((key) =>
    metaOf(tables, key),
  );
  return Math.max(0, ...stored.map((bytes) => (bytes ? mainOfRevisionKey(bytes) : 0)));
}

export async function attempt(evidence: Evidence, candidate: Candidate): Promise<Attempt> {
  const first = await attemptWith(evidence, candidate, false);
  const { doubts, history } = first.base;
  // After one stale page, the log replaces what it hides. After many, only loose leaves have the older rows.
  if (!doubts.hasHiddenHoles || (candidate.tree?.origin === "newest" && history.holes.length === 0)) return first;
  await first[Symbol.asyncDispose]();
  const second = await attemptWith(evidence, candidate, true);
  second.base.doubts.reasons.add("the database has stale pages that look valid, so rows may be missing anywhere");
  return second;
}

async function attemptWith(evidence: Evidence, candidate: Candidate, isDistrusted: boolean): Promise<Attempt> {
  const { database, tree, isLogAlone } = candidate;
  const tables = tree?.tables ?? NO_TABLES;
  const isUnknown = !tree && !isLogAlone;
  const compactRevision = isUnknown ? Number.POSITIVE_INFINITY : compactRevisionOf(tables);
  const tablesIndex = appliedOf({ tables }).index;
  const planWith = async (laterCompactRevision: number): Promise<Plan> => {
    const history = await readHistory(evidence, {
      database,
      tree,
      compactRevision,
      laterCompactRevision,
      isDistrusted,
    });
    markUnlogged(evidence, history);
    return {
      evidence,
      candidate,
      history,
      tablesIndex,
      compactRevision: Math.max(compactRevision, laterCompactRevision),
    };
  };
  let plan = await planWith(0);
  const match = isLogAlone ? { index: 0, revision: 1 } : chooseMatch(plan);
  let objections = new Doubts();
  if (match) {
    const exact = await run(plan, match, new Doubts());
    objections = confirm(exact);
    if (isLogAlone) for (const reason of objections.reasons) exact.base.doubts.reasons.add(reason);
    if (isLogAlone || objections.isEmpty) return exact;
    await exact[Symbol.asyncDispose]();
  }
  const { removedUpTo, holes } = plan.history;
  if (removedUpTo > compactRevision && (holes.length > 0 || headOf(plan).isEstimate)) {
    plan = await planWith(removedUpTo);
    objections.reasons.add("a compaction has reached only some pages of the database");
  }
  return run(plan, headOf(plan), objections);
}

type Plan = Pick<Base, "evidence" | "history" | "tablesIndex" | "compactRevision"> & { readonly candidate: Candidate };
type Start = Pick<Match, "index" | "revision"> & { readonly isEstimate?: boolean };

/** Marks the puts that are in no entry, although the log has all entries of their time. */
function markUnlogged({ requests, remains }: Evidence, { rows, order, timeline }: History): void {
  for (const row of order) {
    if (!rows.isPut(row) || requests.puts.has(rows.digest(row)) || requests.inheriting.has(rows.keyIdOf(row))) continue;
    const [before, after] = timeline.around(rows.mainOf(row));
    if (before && remains.log.isUnbroken(Math.max(before.index - 1, 0), after?.index ?? Number.POSITIVE_INFINITY)) {
      rows.set(row, UNSURE);
    }
  }
}

/**
 * Returns the match after which to replay: before the first damage that the log can replace, and otherwise the last one.
 * Replaying the entries that the tree should contain proves that its last leaf is not a stale one.
 */
function chooseMatch({ evidence, history, tablesIndex, compactRevision }: Plan): Match | undefined {
  const { rows, order, holes, timeline, treeHead } = history;
  const unsure = order.filter((row) => rows.has(row, UNSURE)).map((row) => rows.mainOf(row));
  const starts = [...holes.map(({ from }) => from), ...unsure].map((revision) => revision - 1);
  const lastRevision = order.length > 0 ? rows.mainOf(order.at(-1) as number) : 1;
  const limits = [...starts, treeHead, lastRevision].sort((a, b) => a - b);
  return limits
    .map((revision) => timeline.lastMatch({ revision, index: tablesIndex }))
    .find(
      (match) =>
        match && match.revision >= compactRevision && evidence.remains.log.isUnbroken(match.index, tablesIndex),
    );
}

/** Returns the start after all rows that were found. */
function headOf({ history, tablesIndex, evidence, candidate }: Plan): Start {
  const { rows, order, timeline, treeHead, holes } = history;
  const revision = Math.max(treeHead, order.length > 0 ? rows.mainOf(order.at(-1) as number) : 1);
  const isTreeWhole = revision === treeHead && holes.at(-1)?.to !== Number.POSITIVE_INFINITY;
  if (isTreeWhole) return { index: tablesIndex, revision };
  const last = timeline.lastMatch({ revision, index: Number.POSITIVE_INFINITY });
  const firstIndex = evidence.remains.log.indexes[0] ?? 1;
  const index = last ? last.index + revision - last.revision : candidate.tree ? 0 : firstIndex - 1;
  if (index >= tablesIndex) return { index, revision, isEstimate: true };
  // The writes up to the index of the tables come from the cross-check, which needs revisions for them.
  const most = last ? last.revision + evidence.requests.revisionsMax(last.index, tablesIndex) : revision;
  return { index: tablesIndex, revision: Math.max(revision, most), isEstimate: true };
}

async function run(plan: Plan, start: Start, doubts: Doubts): Promise<Attempt> {
  const { evidence, candidate, history } = plan;
  const { tree, isLogAlone } = candidate;
  const { rows } = history;
  const { revision } = start;
  const scratch = await Scratch.open(evidence.folder, tree?.tables ?? NO_TABLES);
  try {
    const hasRules = tree ? !RULE_TABLES.some((name) => tree.damagedTables.has(name)) : isLogAlone === true;
    const newest = rows.newestOfEachKey(history.order, revision);
    const compactRevision = Math.min(plan.compactRevision, revision);
    const base = { ...plan, scratch, doubts, keysIndex: start.index, revision, compactRevision, hasRules, newest };
    const leases = new Leases(base, tree !== undefined && appliedOf(tree).term > 0);
    const added = await crossCheck(base, leases.ids);
    const revoked = leases.matchKeys();
    let order = history.order.filter((row) => rows.mainOf(row) <= revision);
    if (added.length > 0) order = order.concat(added).sort((a, b) => rows.compare(a, b));
    if (revoked.size > 0) order = order.filter((row) => !revoked.has(rows.keyIdOf(row)));
    const incompleteUpTo = Math.max(doubtRows(base, order, start), revoked.size > 0 ? revision : 0);
    const replayed = await replay(base, { isExact: incompleteUpTo === 0, presumedLeases: leases.presumed });
    doubtTree(base, candidate);
    doubtEnd(base, candidate);
    return {
      candidate,
      base,
      order,
      replayed,
      incompleteUpTo: Math.max(incompleteUpTo, replayed.lastSkipped),
      [Symbol.asyncDispose]: () => scratch[Symbol.asyncDispose](),
    };
  } catch (error) {
    await scratch[Symbol.asyncDispose]();
    throw error;
  }
}

/** Adds the doubts about the rows of the base. Returns the revision up to which their history is incomplete. */
function doubtRows(base: Base, order: readonly number[], { isEstimate }: Start): number {
  const { history, doubts, newest, revision, compactRevision, evidence, keysIndex } = base;
  const { rows, timeline } = history;
  let incompleteUpTo = 0;
  const doubt = (upTo: number, reason: string): void => {
    incompleteUpTo = Math.max(incompleteUpTo, Math.min(upTo, revision));
    doubts.reasons.add(reason);
  };
  for (const { from, to } of history.holes) {
    if (from <= revision) doubt(to, "pages of the database are lost, and were replaced with older copies and the log");
  }
  if (isEstimate) doubt(revision, "the last revision of the database is unknown, so later revisions are estimates");
  for (const { from, to } of history.uncovered) appendSpan(doubts.revisions, { from, to: Math.min(to, revision) });
  for (const each of history.keyDoubts) {
    const isLive = rows.isPut(newest[each.keyId] as number);
    const reason = "older pages contradict the database about some keys";
    if (each.revision > revision || (each.doubt === "missing" && isLive)) continue;
    doubts.addKey(each.keyId, isLive ? each.doubt : "missing", reason);
    doubt(each.revision, reason);
  }
  for (const row of order) {
    const [keyId, main] = [rows.keyIdOf(row), rows.mainOf(row)];
    const isNewest = newest[keyId] === row;
    if (row >= history.foundCount) incompleteUpTo = Math.max(incompleteUpTo, main);
    else if (rows.has(row, UNSURE) && (isNewest || main > compactRevision)) {
      const reason = "some values look damaged, and no intact copy of them was found";
      if (isNewest) doubts.addKey(keyId, "damaged", reason);
      doubt(main, reason);
    } else if (isNewest && rows.has(row, LOOSE) && rows.isPut(row) && main <= compactRevision) {
      const [before] = timeline.around(main);
      if (before && evidence.remains.log.isUnbroken(before.index, keysIndex)) continue;
      doubts.addKey(keyId, "revived", "some keys are from older pages, and may have been deleted since");
    }
  }
  return incompleteUpTo;
}

function doubtTree({ doubts, evidence }: Base, { tree, isLogAlone }: Candidate): void {
  const { log, hasRightHash } = evidence.remains;
  if (hasRightHash === false) doubts.reasons.add("the sha256 of the snapshot is wrong, so any value may be damaged");
  if (!tree) {
    if (!isLogAlone) doubts.reasons.add("the users, roles and leases could not be read, except for those in the log");
    return;
  }
  for (const [name, problem] of tree.damagedTables) {
    // A restore replaces the members, and the server sets its version again.
    if (name.startsWith("members") || name === "cluster") continue;
    doubts.reasons.add(`${TABLE_CONTENTS[name] ?? `the bucket ${name}`} could not be read completely (${problem})`);
  }
  const { index, term } = appliedOf(tree);
  if (term > 0 && (log.termOf(index) ?? term) !== term) doubts.reasons.add("the database does not belong to this log");
}

/** Adds the doubts whether the files once had later entries. */
function doubtEnd({ doubts, evidence, tablesIndex }: Base, { tree, database }: Candidate): void {
  const { remains, lastIndex, knownIndex } = evidence;
  const { log } = remains;
  const reached = Math.max(tablesIndex, lastIndex);
  if (knownIndex > reached) {
    appendSpan(doubts.entries, { from: reached + 1, to: knownIndex });
    doubts.reasons.add(LOST_ENTRIES);
  }
  if (log.lostAtEnd === "any" || (log.lostAtEnd === "one" && log.lastIndex >= tablesIndex)) {
    doubts.reasons.add(`the end of the log is damaged, so writes after index ${reached} may be lost`);
  }
  if (evidence.requests.revisionsMax(reached, Math.max(reached, log.lastIndex)) > 0) {
    doubts.reasons.add(`the entries after index ${reached} were left out, because they may not have been committed`);
  }
  const isNewest = tree?.origin === "newest" && database === remains.databases[0] && !remains.isDatabaseLost;
  const hasLog = log.indexes.length > 0;
  if (remains.dataDir !== undefined && !hasLog) doubts.reasons.add("there is no log, which may have had later writes");
  else if (tree && !isNewest && (!hasLog || log.lastIndex < tablesIndex)) {
    doubts.reasons.add("the last commit of the database is unknown, and no log has the writes after this one");
  }
}

/** Compares the replayed rows with those that were found. Returns what speaks against the replay. */
function confirm({ base, replayed, candidate }: Attempt): Doubts {
  const { history, scratch, evidence, revision } = base;
  const { rows } = history;
  const objections = new Doubts();
  const guessed = new Map(replayed.guessed);
  for (const row of history.order) {
    const main = rows.mainOf(row);
    if (main <= revision) continue;
    if (main > replayed.revision || (replayed.lastSkipped > 0 && rows.has(row, LOOSE))) {
      objections.reasons.add("the database has rows that the log does not lead to");
      break;
    }
    const isTombstone = rows.has(row, TOMBSTONE);
    const isLogged = !isTombstone && evidence.requests.puts.has(rows.digest(row));
    if (rows.has(row, UNSURE) || (!isLogged && (rows.has(row, LOOSE) || candidate.isLogAlone))) continue;
    const [rowKey] = rows.stored(row);
    const made = scratch.backend.peek("key", rowKey);
    if (
      made &&
      isTombstoneKey(rowKey) === isTombstone &&
      evidence.keys.idOf(keyOfKeyValue(made)) === rows.keyIdOf(row)
    ) {
      guessed.delete(main);
    } else {
      objections.reasons.add("the database and the log disagree");
    }
  }
  if (replayed.lastSkipped > 0 || !base.hasRules) return objections;
  for (const keyId of [...guessed.values()].flat()) {
    objections.addKey(keyId, "outdated", "the log does not tell whether some writes were refused");
  }
  return objections;
}
