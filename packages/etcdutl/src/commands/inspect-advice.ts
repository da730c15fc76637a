// Says how a cluster can continue from the directories that `inspect` has compared.
import { shellCommand } from "@etcd-ts/cli";
import type { Copy, Inspected } from "@etcd-ts/server/storage";
import { isMemberFolder } from "@etcd-ts/server/tools";
import { hex } from "../print.ts";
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

const salvageOf = ({ dataDir, walDir }: Copy): string[] => [
  salvageCommand({ source: dataDir, walDir, output: SALVAGED_FILE }),
];

/** By raft's rule for elections, this log has each committed entry that any of the others has. */
const longestLogOf = (first: Copy, others: readonly Copy[]): Copy =>
  others.reduce(
    (best, each) =>
      (each.verified.lastTerm - best.verified.lastTerm || each.verified.lastIndex - best.verified.lastIndex) > 0 &&
      each.verified.lastIndex >= best.committedIndex
        ? each
        : best,
    first,
  );

/** Returns how to continue from a directory that etcd cannot start a new cluster on. */
function salvageStep(copy: Copy, copies: readonly Copy[]): NextStep {
  const isDamaged = copy.problem === "damaged";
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
    "Write a snapshot of the newest data. The report says what is lost, and prints the `snapshot restore` command for it:",
  );
  return { text: lines.join("\n"), commands: salvageOf(copy) };
}

export function nextStep({ copies, clusterId, voters, ...inspected }: Inspected): NextStep {
  const [newest] = copies;
  const longest = isUsable(newest) ? longestLogOf(newest, copies.filter(isUsable)) : undefined;
  // No member can be started on a folder that a restore has kept, whatever its name is now.
  const isKept = (inspected.quorum ?? [longest ?? newest]).some((copy) => copy && isMemberFolder(copy.dataDir));
  const quorum = isKept ? undefined : inspected.quorum;
  const [ahead] = copies
    .filter(({ problem }) => problem !== undefined && problem !== "other cluster")
    .filter(
      (copy) =>
        (newest && longest ? Math.min(entriesAhead(copy, newest), entriesAhead(copy, longest)) : copy.committedIndex) >
        0,
    )
    .sort((a, b) => entriesAhead(b, a) || Number(a.problem === "damaged") - Number(b.problem === "damaged"));
  // A quorum has every committed entry in one of its logs.
  if (ahead && !quorum) return salvageStep(ahead, copies);
  if (!longest) {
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
  const situation = isKept
    ? `This data of cluster ${idText(clusterId)} is set aside, as by a restore. Another machine's folder may be newer, so name all of them.\n` +
      "If the members have not run since, put each folder back as `member`, and run inspect on the data directories."
    : `The usable directories are not a quorum ${ofCluster}.\nIf enough other members can be started, start them instead: nothing is lost then.`;
  const choice =
    longest === newest
      ? "directory 1, the newest"
      : `directory ${copies.indexOf(longest) + 1}, whose log ends with further entries that may have been acknowledged`;
  return {
    text:
      `${situation}\nOtherwise, recover the cluster from ${choice}.\n` +
      "Write a snapshot of it. The report then prints the `snapshot restore` command for it:",
    commands: salvageOf(longest),
  };
}

const startCommand = (copy: Copy): string =>
  shellCommand(["etcd", ...(copy.name === "" ? [] : ["--name", copy.name]), ...dirFlags(copy)]);

export const dirFlags = ({ dataDir, walDir }: Pick<Copy, "dataDir" | "walDir">): string[] =>
  walDir === "" ? ["--data-dir", dataDir] : ["--data-dir", dataDir, "--wal-dir", walDir];
