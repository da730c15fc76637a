import path from "node:path";
import { alignColumns, badArgs, exitSilently, flag, shellCommand, terminalText } from "@etcd-ts/cli";
import { renderTable } from "@etcd-ts/cli/table";
import { type Copy, type Inspected, verifyDataDir } from "@etcd-ts/server/storage";
import { inspectWith, isMemberFolder } from "@etcd-ts/server/tools";
import { command } from "../context.ts";
import { LOST } from "../exit.ts";
import { hex, printJson, requireFormat } from "../print.ts";
import { withProgress } from "../progress.ts";
import { withoutSuspicion } from "../verify-losses.ts";
import { dirFlags, entries, idText, isUsable, nextStep } from "./inspect-advice.ts";

const HEADER = ["", "MEMBER", "TERM", "COMMITTED", "APPLIED", "REVISION", "STATE"];

/** The advice starts etcd on a directory, and that must not be the folder `member` itself. */
const dataDirOf = (dir: string): string =>
  path.basename(path.resolve(dir)) === "member" && isMemberFolder(dir) ? path.join(dir, "..") : dir;

export const inspect = () =>
  command("inspect", "<data dir>...")
    .group("Files of a stopped member", 1)
    .summary("Find the most recent data directory among a cluster's members")
    .description(
      "Use this command after a cluster has lost its quorum. It checks the data directory of each stopped member like\n" +
        "`verify`, compares the directories, and prints the commands to run next. It changes nothing.\n" +
        "COMMITTED is the last log index that the member knows to be committed. APPLIED is the last index applied to its\n" +
        "database, and REVISION is the revision of that database. Exits with 20 if no directory is usable.\n" +
        "It also compares the folders member.replaced-DATE that a restore has kept.",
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
        inspectWith(
          dirs.map((dir, i) => ({ dataDir: dataDirOf(dir), walDir: walDirs[i] ?? "" })),
          async (dir) =>
            withoutSuspicion(
              await verifyDataDir({ ...dir, onProgress }),
              { ...dir, source: dir.dataDir },
              { onProgress },
            ),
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

function rowOf({ verified, committedIndex, problem, lacks }: Copy, i: number): readonly string[] {
  const { memberId, term, consistentIndex, revision } = verified;
  const state = problem ?? (committedIndex === 0 ? "empty" : lacks === 0 ? "newest" : `${entries(lacks)} behind`);
  return [String(i + 1), idText(memberId), ...[term, committedIndex, consistentIndex, revision].map(String), state];
}

/** Returns the legend line for a table row: its directory and its problem, if any. */
function describe(copy: Copy, i: number): string {
  const { dataDir, name, problem, verified } = copy;
  const details: Readonly<Record<NonNullable<typeof problem>, string>> = {
    damaged: `it is damaged; for details, run: ${shellCommand(["etcdutl", "verify", ...dirFlags(copy)])}`,
    "other cluster": `it belongs to cluster ${idText(verified.clusterId)}`,
    removed: "its member was removed from the cluster",
    learner: "its member is a learner, which does not count for a quorum",
  };
  return `${i + 1}: ${terminalText(name === "" ? dataDir : `${dataDir} (${name})`)}${problem ? `: ${details[problem]}` : ""}\n`;
}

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
