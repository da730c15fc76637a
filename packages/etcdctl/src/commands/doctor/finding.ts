/** What doctor checks (request steps and cluster properties), in report order. */
export const steps = [
  "restore",
  "cluster",
  "quorum",
  "connection",
  "permission",
  "alarm",
  "data",
  "damage",
  "certificate",
  "quota",
  "disk space",
  "disk sync",
  "backend commit",
  "network",
  "apply",
  "processor",
  "reads",
  "big requests",
  "leader changes",
  "lag",
  "clock",
  "version",
  "flags",
  "data directory",
] as const;

/** A placeholder, because a member does not tell its data directory, and the distributions differ. */
export const DATA_DIR = "DATA_DIR";
export const INSPECT = `etcdutl inspect ${DATA_DIR}`;
/** These come before the manual procedure, which needs no SSH. */
export const JOIN = "`etcdctl cluster join HOST`";
/** A plain join leaves a member that serves as it is. */
export const JOIN_SERVING = "`etcdctl cluster join --replace HOST`";
export const IF_LOST = `If they or their disks are lost for good, run \`etcdctl cluster recover HOST...\`. Without SSH, stop all members, and run \`${INSPECT}\``;
/** Prints the command for each machine, and changes nothing. */
export const restoreCommands = (snapshot: string): string =>
  `etcdutl snapshot restore ${snapshot} --data-dir ${DATA_DIR} --replace --print-commands`;

export interface Finding {
  readonly step: (typeof steps)[number];
  /** A notice does not need action yet. */
  readonly severity: "problem" | "notice";
  /** The member that causes the problem; undefined for a cluster-wide problem. */
  readonly member?: string | undefined;
  /** Equal for findings that one remedy mends. */
  readonly cause?: "permission" | "restore" | "space" | "twin";
  /** What is wrong, with the measured value. */
  readonly text: string;
  /** Where the value comes from. */
  readonly source: string;
  /** The command to run next. */
  readonly next: string;
  /** `next` with the flags that reach this cluster from any shell. */
  readonly command?: string;
  /** The member on whose machine to run it; undefined for any machine. */
  readonly nextOn?: string;
}

/** Returns the problems by cause: one missing role, a full database or a lost quorum shows on every member. */
export function byCause(problems: readonly Finding[]): readonly (readonly Finding[])[] {
  const isQuorumLost = problems.some(({ step, member }) => step === "quorum" && member === undefined);
  const causeOf = ({ step, member, cause }: Finding, i: number): string => {
    if (isQuorumLost && ["quorum", "connection", "reads", "leader changes", "lag"].includes(step)) return "quorum";
    if (cause !== undefined) return cause;
    // A member without a leader also lags, and fails reads.
    return member !== undefined && ["quorum", "reads", "lag"].includes(step) ? `member ${member}` : String(i);
  };
  const causes = problems.map(causeOf);
  return [...new Set(causes)].map((cause) => problems.filter((_, i) => causes[i] === cause));
}

/** Orders findings: problems first, then by step. */
export const bySeverity = (findings: readonly Finding[]): readonly Finding[] =>
  findings.toSorted(
    (a, b) =>
      Number(a.severity === "notice") - Number(b.severity === "notice") ||
      steps.indexOf(a.step) - steps.indexOf(b.step),
  );

/** `0.4 ms`, `62 ms`, `1.5 s` */
export function formatMs(ms: number): string {
  if (ms >= 1000) return `${Number((ms / 1000).toFixed(1))} s`;
  return `${ms < 10 ? Number(ms.toFixed(1)) : Math.round(ms)} ms`;
}
