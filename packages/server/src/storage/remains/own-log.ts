/** Reads the part of a WAL directory that agrees with the database. Replaying another history would destroy intact keys. */
import fs from "node:fs";
import path from "node:path";
import type { Job } from "../convert/job.ts";
import { parseSegmentName } from "../wal/names.ts";
import { SEGMENT_BYTES } from "../wal/types.ts";
import { keepLogsWithLastRows } from "./last-rows.ts";
import { LogRemains, segmentsIn } from "./log.ts";
import { type LogPart, mayPrecede, type SegmentFacts, splitLog } from "./log-parts.ts";
import { findNewestWriter } from "./newest-writer.ts";
import { appliedOf, listsMember } from "./tree-facts.ts";
import type { DatabaseRemains, Tree } from "./types.ts";

export interface OwnLog {
  /** Empty if the database decides for none of several parts. */
  readonly log: LogRemains;
  /** The tree that it was compared with. */
  readonly tree: Tree | undefined;
  /** The segments of the other parts. */
  readonly unused: readonly string[];
  /** Why those may have writes that the member has acknowledged. */
  readonly doubt?: string;
  /** The terms of the raft snapshots that the other parts record, by their index. Set if there is no doubt. */
  readonly otherSnapshots?: ReadonlyMap<number, number>;
}

const filesOf = (part: LogPart): string[] => part.map(({ file }) => file);

function partsText(parts: readonly LogPart[]): string {
  const ends = (part: LogPart): string[] => [...new Set([part[0], part.at(-1)])].map((each) => each?.name ?? "");
  return parts.map((part) => ends(part).join(" to ")).join("; ");
}

/** Returns the logs whose IDs, terms and indexes do not contradict a tree. */
function possibleLogs(logs: readonly LogRemains[], tree: Tree): LogRemains[] {
  const { index, term } = appliedOf(tree);
  // The database of a member that has been removed does not list it.
  const listed = logs.filter(({ memberId }) => listsMember(tree, memberId) !== false);
  return (listed.length > 0 ? listed : logs.filter(({ memberId }) => listsMember(tree, memberId, "members_removed")))
    .filter((log) => term === 0 || (log.termOf(index) ?? term) === term)
    .filter((log) => (log.firstIndex ?? 0) <= index + 1 || log.snapshots.has(index));
}

/** The IDs alone do not decide, because a restore with the same token keeps them. */
async function logOfTree(logs: readonly LogRemains[], tree: Tree, job: Job): Promise<LogRemains | undefined> {
  const { index } = appliedOf(tree);
  const possible = possibleLogs(logs, tree);
  const reaches = (log: LogRemains): boolean => Math.max(log.lastIndex, log.commit) >= index;

  // A copy of a running member may have a database that is ahead of its WAL, so that no part has the newest rows.
  const last = possible.find((log) => possible.every((other) => other === log || mayPrecede(other.files, log.files)));
  if (last && !possible.some(reaches)) return last;

  const agreeing = possible.length > 1 ? await keepLogsWithLastRows(possible, tree, job) : possible;
  const [only, rival] = agreeing.length > 1 ? agreeing.filter(reaches) : agreeing;
  return rival ? undefined : only;
}

interface Choice {
  readonly log: LogRemains | undefined;
  readonly tree: Tree | undefined;
}

/** In a torn copy, the tree may be missing, or lead to old keys. Where it leaves a doubt, all pages are asked. */
async function chooseLog(
  logs: readonly LogRemains[],
  databases: readonly DatabaseRemains[],
  job: Job,
): Promise<Choice> {
  const [database] = databases;
  const [tree] = databases.flatMap(({ trees }) => trees);
  const log = tree && (await logOfTree(logs, tree, job));
  const hasIndex = (each: Tree): boolean => appliedOf(each).index > 0;
  const own = database?.trees.slice(0, 1).filter(hasIndex) ?? [];
  const isLast = log && !logs.some((other) => mayPrecede(log.files, other.files));
  if (!database || (isLast && own.length > 0)) return { log, tree };

  const rootsUpTo = (index: number): Tree[] => (own.length > 0 ? own : database.searchTrees(index).filter(hasIndex));
  const newest = rootsUpTo(Number.POSITIVE_INFINITY);
  const writer = await findNewestWriter(logs, { database, tree: newest[0] }, job);
  if (!writer) return { log, tree };
  // A restore may leave the old cluster's roots in free pages, with higher indexes.
  const roots = [...rootsUpTo(writer.lastIndex), ...newest];
  const agreeing = roots.find((root) => possibleLogs(logs, root).includes(writer));
  return agreeing || roots.length === 0 ? { log: writer, tree: agreeing } : { log, tree };
}

/** Groups the files as their names and sizes suggest, so that each is usually read only once. */
function likelyParts(files: readonly string[]): string[][] {
  const sequenceOf = (file: string): number => parseSegmentName(path.basename(file))?.sequence ?? 0;
  const groups: string[][] = [[]];
  for (const [at, file] of files.entries()) {
    const before = files[at - 1];
    const follows =
      before === undefined || (sequenceOf(file) === sequenceOf(before) + 1 && fs.statSync(before).size > SEGMENT_BYTES);
    if (follows) groups.at(-1)?.push(file);
    else groups.push([file]);
  }
  return groups;
}

/** @param databases the member's own first */
export async function readOwnLog(walDir: string, databases: readonly DatabaseRemains[], job: Job): Promise<OwnLog> {
  const opened = new Map<string, LogRemains>();
  const read = async (files: readonly string[]): Promise<LogRemains> => {
    const log = opened.get(files.join()) ?? (await LogRemains.read(files, job));
    opened.set(files.join(), log);
    return log;
  };

  const logs: LogRemains[] = [];
  let chosen: LogRemains | undefined;
  let [tree] = databases.flatMap(({ trees }) => trees);
  try {
    const segments: SegmentFacts[] = [];
    for (const files of likelyParts(segmentsIn(walDir))) segments.push(...(await read(files)).files);
    for (const part of splitLog(segments)) logs.push(await read(filesOf(part)));
    if (logs.length < 2) chosen = await read(filesOf(segments));
    else ({ log: chosen, tree } = await chooseLog(logs, databases, job));
  } finally {
    for (const log of opened.values()) if (log !== chosen) log[Symbol.dispose]();
  }

  const parts = logs.map(({ files }) => files);
  const others = parts.filter((_, at) => logs[at] !== chosen);
  const unused = others.flatMap(filesOf);
  if (!chosen) {
    const doubt =
      `the WAL files in ${walDir} do not continue each other (${partsText(parts)}), and the database does not show ` +
      "which are its own, so none was applied; if you know, copy those to a new directory, and pass that to salvage as --wal-dir";
    return { log: await LogRemains.read([], job), tree, unused, doubt };
  }

  const own = chosen.files;
  const later = others.filter((part) => mayPrecede(own, part));
  if (later.length === 0) {
    const otherSnapshots = new Map(logs.flatMap((log) => (log === chosen ? [] : [...log.snapshots])));
    return { log: chosen, tree, unused, otherSnapshots };
  }
  const doubt =
    `WAL files with higher indexes do not continue the database's own WAL, and were not applied (${partsText(later)}); ` +
    "nothing is lost if they are left from before a restore";
  return { log: chosen, tree, unused, doubt };
}
