import { readdirSync } from "node:fs";
import { dirname } from "node:path";
import { alignColumns, badArgs, exitSilently, flag, shellCommand, terminalText } from "@etcd-ts/cli";
import { renderTable } from "@etcd-ts/cli/table";
import { type Copy, type Inspected, inspectDataDirs } from "@etcd-ts/server/storage";
import { command } from "../context.ts";
import { LOST } from "../exit.ts";
import { asOperand, hex, printJson, requireFormat } from "../print.ts";
import { withProgress } from "../progress.ts";

const HEADER = ["", "MEMBER", "TERM", "COMMITTED", "APPLIED", "REVISION", "STATE"];

export const inspect = () =>
  command("inspect", "<data dir>...")
    .summary("Find the most recent data directory among a cluster's members")
    .description(
      "Use this command after a cluster has lost its quorum. It checks the data directory of each stopped member like\n" +
        "`verify`, compares the directories, and prints the commands to run next. It changes nothing.\n" +
        "COMMITTED is the last log index that the member knows to be committed. APPLIED is the last index applied to its\n" +
        "database, and REVISION is the revision of that database. Exits with 20 if no directory is usable.",
    )
    .examples("etcdutl inspect /mnt/a/etcd /mnt/b/etcd")
    .flags(
      flag.strings("wal-dir", "Separate WAL directories, one for each data directory and in the same order", {
        isPath: true,
      }),
    )
    .completes("file")
    .extra()
    .run(async (context, dirs) => {
      const { flags, io } = context;
      if (dirs.length === 0) throw badArgs("inspect requires at least one data directory");
      const walDirs = flags.list("wal-dir");
      if (walDirs.length > 0 && walDirs.length !== dirs.length) {
        throw badArgs(`--wal-dir needs one path for each data directory: got ${walDirs.length} for ${dirs.length}`);
      }
      requireFormat(context);
      const inspected = await withProgress(io, (onProgress) =>
        inspectDataDirs(
          dirs.map((dataDir, i) => ({ dataDir, walDir: walDirs[i] ?? "" })),
          { onProgress },
        ),
      );
      const format = flags.string("write-out");
      const next = nextStep(inspected);
      if (format === "json") printJson(context, { ...jsonOf(inspected), next });
      else {
        const rows = inspected.copies.map(rowOf);
        io.out.write(format === "table" ? renderTable({ header: HEADER, rows }) : alignColumns([HEADER, ...rows]));
        io.out.write(`\n${inspected.copies.map(describe).join("")}\n${next.text}\n`);
        for (const each of next.commands) io.out.write(`  ${each}\n`);
      }
      if (!isUsable(inspected.copies[0])) throw exitSilently(LOST);
    });

/** A new member that was stopped before its first entry has no problem, but no data either. */
const isUsable = (copy: Copy | undefined): copy is Copy => copy?.problem === undefined && Boolean(copy?.committedIndex);

const idText = (id: bigint | undefined): string => (id === undefined ? "unknown" : hex(id));

function rowOf({ verified, committedIndex, problem, lacks }: Copy, i: number): readonly string[] {
  const { memberId, term, consistentIndex, revision } = verified;
  const state = problem ?? (committedIndex === 0 ? "empty" : lacks === 0 ? "newest" : `${entries(lacks)} behind`);
  return [String(i + 1), idText(memberId), ...[term, committedIndex, consistentIndex, revision].map(String), state];
}

const entries = (count: number): string => (count === 1 ? "1 entry" : `${count} entries`);

/** Returns the legend line for a table row: its directory and its problem, if any. */
function describe(copy: Copy, i: number): string {
  const { dataDir, name, problem, verified } = copy;
  const details: Readonly<Record<NonNullable<typeof problem>, string>> = {
    damaged: `it is damaged; for details, run: ${shellCommand(["etcdutl", "verify", ...dirFlags(copy)])}`,
    "other cluster": `it belongs to cluster ${idText(verified.clusterId)}`,
    removed: "its member was removed from the cluster",
    learner: "its member is a learner and cannot start a cluster alone",
  };
  return `${i + 1}: ${terminalText(name === "" ? dataDir : `${dataDir} (${name})`)}${problem ? `: ${details[problem]}` : ""}\n`;
}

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
    `directory, move ${step} away, and start the member once with --force-new-cluster.\nOtherwise, restore`
  );
}

function nextStep({ copies, clusterId, voters, quorum }: Inspected): { text: string; commands: string[] } {
  const [newest] = copies;
  if (!isUsable(newest)) {
    const otherWay = rescueText(copies);
    const salvageText = copies.some(({ problem }) => problem === "damaged")
      ? "`etcdutl salvage DIR --dry-run` shows what a damaged directory still has, which\nmay be newer than any snapshot.\n"
      : "";
    return {
      text: `${salvageText}None of these directories is usable${otherWay ? ` as it is.\n${otherWay}` : ". Restore"} the latest snapshot of the cluster:`,
      commands: ["etcdutl snapshot restore SNAPSHOT --all --initial-cluster NAME=URL,... --data-dir NEW_DIR"],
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

const dirFlags = ({ dataDir, walDir }: Copy): string[] =>
  walDir === "" ? ["--data-dir", dataDir] : ["--data-dir", dataDir, "--wal-dir", walDir];

const jsonOf = ({ copies, clusterId, voters, quorum }: Inspected) => ({
  clusterId: clusterId === undefined ? null : hex(clusterId),
  voters: voters.map(({ id, name }) => ({ id: hex(id), name })),
  hasQuorum: quorum !== undefined,
  copies: copies.map(({ dataDir, name, problem, committedIndex, lacks, verified }) => ({
    dataDir,
    name,
    memberId: verified.memberId === undefined ? null : hex(verified.memberId),
    clusterId: verified.clusterId === undefined ? null : hex(verified.clusterId),
    problem: problem ?? null,
    lacks,
    term: verified.term,
    committedIndex,
    lastIndex: verified.lastIndex,
    lastTerm: verified.lastTerm,
    consistentIndex: verified.consistentIndex,
    revision: verified.revision,
    backend: verified.backend,
    verdict: verified.verdict,
  })),
});
