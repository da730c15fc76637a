// Says how a cluster can continue from the directories that `inspect` has compared.
import { shellCommand } from "@etcd-ts/cli";
import type { Copy, Inspected } from "@etcd-ts/server/storage";
import { asOperand, hex } from "../print.ts";
import { restoreCommandLine } from "../restore-command.ts";
import { SALVAGED_FILE, salvageCommand } from "../salvage-command.ts";

/** A new member that was stopped before its first entry has no problem, but no data either. */
export const isUsable = (copy: Copy | undefined): copy is Copy =>
  copy?.problem === undefined && Boolean(copy?.committedIndex);

export const idText = (id: bigint | undefined): string => (id === undefined ? "unknown" : hex(id));

export const entries = (count: number): string => (count === 1 ? "1 entry" : `${count} entries`);

interface NextStep {
  readonly text: string;
  readonly commands: string[];
}

/** A member stores its commit index late, so the end of its log may have acknowledged writes too. */
function entriesAhead(copy: Copy, other: Copy): number {
  const isSameTerm = copy.verified.lastTerm === other.verified.lastTerm;
  return (
    copy.committedIndex - other.committedIndex || (isSameTerm ? copy.verified.lastIndex - other.verified.lastIndex : 0)
  );
}

/** Returns how to continue from a directory that etcd cannot start a new cluster on. */
function salvageStep(copy: Copy, copies: readonly Copy[]): NextStep {
  const { dataDir, walDir, problem } = copy;
  const isDamaged = problem === "damaged";
  const intact = copies.find(
    (each) => each.committedIndex > 0 && each.problem !== "damaged" && each.problem !== "other cluster",
  );
  const lines = [
    `Directory ${copies.indexOf(copy) + 1} is ${isDamaged ? "damaged" : "not that of a voter"}, but it has the newest data.`,
  ];
  if (intact && intact !== copy) {
    const behind = entries(entriesAhead(copy, intact));
    lines.push(
      `Directory ${copies.indexOf(intact) + 1} is intact, but ${behind} behind. If the salvage loses more than that, run inspect on it alone.`,
    );
  }
  lines.push(
    "Write a snapshot of the newest data. The report says what is lost, and prints the command that restores it:",
  );
  return { text: lines.join("\n"), commands: [salvageCommand({ source: dataDir, walDir, output: SALVAGED_FILE })] };
}

export function nextStep({ copies, clusterId, voters, quorum }: Inspected): NextStep {
  const [newest] = copies;
  const [ahead] = copies
    .filter(({ problem }) => problem !== undefined && problem !== "other cluster")
    .filter((copy) => (isUsable(newest) ? entriesAhead(copy, newest) : copy.committedIndex) > 0)
    .sort((a, b) => entriesAhead(b, a) || Number(a.problem === "damaged") - Number(b.problem === "damaged"));
  // A quorum has every committed entry in one of its logs.
  if (ahead && !quorum) return salvageStep(ahead, copies);
  if (!isUsable(newest)) {
    const unreadable = copies.find(({ problem }) => problem === "damaged");
    if (unreadable) return salvageStep(unreadable, copies);
    return {
      text: "None of these directories has data. Restore the latest snapshot of the cluster. This prints the command for each machine:",
      commands: [restoreCommandLine("SNAPSHOT", { "data-dir": ["DATA_DIR"], replace: true, "print-commands": true })],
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

export const dirFlags = ({ dataDir, walDir }: Copy): string[] =>
  walDir === "" ? ["--data-dir", dataDir] : ["--data-dir", dataDir, "--wal-dir", walDir];
