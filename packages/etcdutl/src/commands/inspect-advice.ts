// Says how a cluster can continue from the directories that `inspect` has compared.
import { readdirSync } from "node:fs";
import { dirname } from "node:path";
import { shellCommand } from "@etcd-ts/cli";
import type { Copy, Inspected } from "@etcd-ts/server/storage";
import { asOperand, hex } from "../print.ts";

const RESCUED = "rescued.db";

/** A new member that was stopped before its first entry has no problem, but no data either. */
export const isUsable = (copy: Copy | undefined): copy is Copy =>
  copy?.problem === undefined && Boolean(copy?.committedIndex);

export const idText = (id: bigint | undefined): string => (id === undefined ? "unknown" : hex(id));

export const entries = (count: number): string => (count === 1 ? "1 entry" : `${count} entries`);

const hasOnlyDatabase = ({ problem, verified: { backend, database, findings } }: Copy): boolean =>
  problem === "damaged" &&
  backend !== "none" &&
  !findings.some(({ severity, path }) => severity === "lost" && path === database);

/** Returns whether only the database is damaged, and no snapshot has cut off the start of the log. */
function hasOnlyLog({ problem, verified: { backend, commit, database, findings } }: Copy): boolean {
  if (problem !== "damaged" || backend !== "lmdb" || commit === 0) return false;
  if (findings.some(({ severity, path }) => severity === "lost" && path !== database)) return false;
  return !readdirSync(dirname(database)).some((name) => name.includes(".snap"));
}

/** Returns how to continue from a damaged directory, which loses less than a restore. */
function rescueText(copies: readonly Copy[]): string | undefined {
  const at = copies.findIndex((copy) => hasOnlyDatabase(copy) || hasOnlyLog(copy));
  const copy = copies[at];
  if (!copy) return undefined;
  const [part, step] = hasOnlyDatabase(copy)
    ? ["a sound database", "its log"]
    : ["a complete log", "member/snap/db.lmdb"];
  return (
    `Directory ${at + 1} has ${part}, which may be newer than any snapshot. To continue from it, copy the\n` +
    `directory, move ${step} away, and start the member once with --force-new-cluster.\nOtherwise,`
  );
}

interface NextStep {
  readonly text: string;
  readonly commands: string[];
}

const restoreCommand = (file: string): string =>
  `etcdutl snapshot restore ${file} --all --initial-cluster NAME=URL,... --data-dir NEW_DIR`;

/** Returns how to continue from the intact directory of a member that does not vote. */
function restoreFrom(copy: Copy, copies: readonly Copy[]): NextStep {
  const { dataDir, problem, committedIndex, verified } = copy;
  const unapplied = committedIndex - verified.consistentIndex;
  const lacking =
    unapplied > 0
      ? `A snapshot of it lacks the end of its log (${entries(unapplied)}), which is not in its database.\n`
      : "";
  const forced =
    problem === "learner"
      ? "etcd-ts can start a copy of it with --force-new-cluster, and keeps its whole log.\n" +
        'etcd 3.5 cannot: it panics with "removed all voters".\n'
      : "";
  return {
    text:
      `Directory ${copies.indexOf(copy) + 1} is not that of a voter, but its data is intact, up to revision ${verified.revision}.\n` +
      `${forced}${lacking}Unless you have a newer snapshot, save one from this directory, and restore it:`,
    commands: [shellCommand(["etcdutl", "snapshot", "save", RESCUED, "--data-dir", dataDir]), restoreCommand(RESCUED)],
  };
}

export function nextStep({ copies, clusterId, voters, quorum }: Inspected): NextStep {
  const [newest] = copies;
  // The copies with a problem are ordered by age too.
  const nonVoter = copies.find(({ problem }) => problem === "learner" || problem === "removed");
  const ahead = (nonVoter?.committedIndex ?? 0) - (isUsable(newest) ? newest.committedIndex : 0);
  if (!isUsable(newest)) {
    const otherWay = rescueText(copies);
    const salvageText = copies.some(({ problem }) => problem === "damaged")
      ? "`etcdutl salvage DIR --dry-run` shows what a damaged directory still has, which\nmay be newer than any snapshot.\n"
      : "";
    if (nonVoter && ahead > 0) {
      const { text, commands } = restoreFrom(nonVoter, copies);
      const damaged = otherWay ? `${otherWay} use the intact directory.\n` : "";
      return { text: `${salvageText}${damaged}${text}`, commands };
    }
    return {
      text: `${salvageText}None of these directories is usable${otherWay ? ` as it is.\n${otherWay} restore` : ". Restore"} the latest snapshot of the cluster:`,
      commands: [restoreCommand("SNAPSHOT")],
    };
  }
  const ofCluster = `of the ${voters.length} voting members of cluster ${idText(clusterId)}`;
  if (quorum) {
    return {
      text: `These are ${quorum.length} ${ofCluster}, which is a quorum.\nStart them with their usual flags; nothing is lost, unless one is an older copy:`,
      commands: quorum.map(startCommand),
    };
  }
  const { dataDir, walDir, committedIndex, verified } = newest;
  const dirs = walDir === "" ? [dataDir] : [dataDir, walDir];
  const uncertain = verified.lastIndex - committedIndex;
  return {
    text:
      `The usable directories are not a quorum ${ofCluster}.\nRecover the cluster from directory 1, the newest.\n` +
      (uncertain > 0
        ? `The end of its log (${entries(uncertain)}) is not known to be committed: etcd-ts keeps it, and etcd drops it.\n`
        : "") +
      (nonVoter && ahead > 0
        ? `Directory ${copies.indexOf(nonVoter) + 1} is not that of a voter, but is ${entries(ahead)} ahead. To keep those, run inspect on it alone.\n`
        : "") +
      "Make a backup, then start the member once with its usual flags and --force-new-cluster:",
    commands: [...dirs.map(backupCommand), `${startCommand(newest)} --force-new-cluster`],
  };
}

/**
 * Returns a `cp` command that is safe to repeat: the time in the target's name protects an earlier copy. `/.` copies the
 * content, also through a link, and never into a subdirectory of the target.
 */
function backupCommand(dir: string): string {
  const name = asOperand(dir).replace(/\/+$/, "");
  return `${shellCommand(["cp", "-a", `${name}/.`, `${name}.kept.`])}$(date +%s)`;
}

const startCommand = (copy: Copy): string =>
  shellCommand(["etcd", ...(copy.name === "" ? [] : ["--name", copy.name]), ...dirFlags(copy)]);

export const dirFlags = ({ dataDir, walDir }: Copy): string[] =>
  walDir === "" ? ["--data-dir", dataDir] : ["--data-dir", dataDir, "--wal-dir", walDir];
