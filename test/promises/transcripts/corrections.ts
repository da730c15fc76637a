/**
 * The only differences from a release that its replay accepts, beside new JSON fields. An entry needs a wrong or unsafe
 * result in that release, or two releases that disagree. Record the script again for the current version, so that the
 * new result is pinned in turn.
 */
import type { Difference } from "./compare.ts";

export interface Correction {
  /** The release whose transcript differs. */
  readonly release: string;
  /** Matches the command lines. */
  readonly lines: RegExp;
  readonly reason: string;
  readonly allows?: readonly Difference[];
  /** A flag that gives the release's result. The replay adds it to the command line. */
  readonly withFlag?: string;
}

const NOW_WORKS: readonly Difference[] = ["output", "exit code", "writes", "deletes more"];
const NOW_REFUSED: readonly Difference[] = ["output", "exit code", "writes", "deletes less"];
const KEEPS_MORE: readonly Difference[] = ["output", "writes", "deletes less"];

export const CORRECTIONS: readonly Correction[] = [
  {
    release: "0.1.0",
    lines: /^etcdutl history (?!.*-w json)/,
    reason: "since 0.2.0, the changed fields follow each line",
    withFlag: "--oneline",
  },
  {
    release: "0.1.0",
    lines: /^etcdctl backup prune weekly .*--keep-(?!within=6m)(?!.*-w json)/,
    reason: "since 0.2.0, prune prints what stays, and the reason `recent`",
    allows: ["output"],
  },
  {
    release: "0.1.0",
    lines: /^etcdctl backup prune weekly --keep-within=6m/,
    reason: "a user of restic meant six months, and lost the history",
    allows: NOW_REFUSED,
  },
  {
    release: "0.1.0",
    lines: /^etcdctl backup prune wiped/,
    reason: "prune removed the last state of a cluster that had been wiped",
    allows: KEEPS_MORE,
  },
  {
    release: "0.1.0",
    lines: /^etcdctl backup list new/,
    reason: "the note on times that cannot be restored lacked one of their causes",
    allows: ["output"],
  },
  {
    release: "0.1.0",
    lines: /^etcdutl inspect/,
    reason: "the advice said that nothing is lost, which is wrong for an older copy of a data directory",
    allows: ["output"],
  },
  {
    release: "0.1.0",
    lines: /^etcdutl snapshot restore .*--all .*-w json/,
    reason: "two restores within one second got the same cluster token",
    allows: ["output"],
  },
  {
    release: "0.1.0",
    lines: /^etcdutl diff .*-w json/,
    reason: "the command failed",
    allows: NOW_WORKS,
  },
  {
    release: "0.2.0",
    lines: /^etcdctl backup prune weekly --keep-(hourly|daily|weekly)/,
    reason: "prune removed base snapshots that 0.1.0 kept",
    allows: KEEPS_MORE,
  },
  {
    release: "0.2.0",
    lines: /--keep-within=(168h0m0s|90m)|^TMPDIR=|^ETCDCTL_IDENTITY=|^XDG_CONFIG_HOME=|--password-file=$|--output=$/,
    reason: "0.2.0 refused these command lines of 0.1.0",
    allows: NOW_WORKS,
  },
  {
    release: "0.2.0",
    lines: /get .*--prefix .*-w yaml --print-value-only/,
    reason: "one encrypted value made 0.2.0 print nothing, unlike 0.1.0",
    allows: NOW_WORKS,
  },
  {
    release: "0.2.0",
    lines: /revert (--prefix \/registry\/mesh|\/tenant\/)/,
    reason: "the checks of Kubernetes objects refused another program's keys, and a tenant's own keys",
    allows: NOW_WORKS,
  },
  {
    release: "0.4.0",
    lines: /etcdutl salvage (s|headless)\.db --output/,
    reason: "the printed steps left an empty cluster beside the files of k3s, and the report hid the size of the loss",
    allows: ["output"],
  },
  ...["0.4.0", "0.5.0", "0.10.0"].map(
    (release): Correction => ({
      release,
      lines: /^etcdutl salvage s\.db --dry-run/,
      reason: "after the word Complete, the report claimed more than the files can show",
      allows: ["output"],
    }),
  ),
  {
    release: "0.5.0",
    lines: /^etcdutl snapshot restore s\.db --data-dir=a --replace --initial-cluster-token=new/,
    reason: "commands from two outputs had one token and different revisions, and formed a cluster whose data diverged",
    allows: ["output"],
  },
  ...["0.1.0", "0.4.0"].map(
    (release): Correction => ({
      release,
      lines: /^etcdctl member replace default /,
      reason: "a member's name was refused as a bad ID, although the advice of salvage had one",
      allows: ["exit code"],
    }),
  ),
  ...["0.1.0", "0.2.0", "0.3.0"].map(
    (release): Correction => ({
      release,
      lines: /^etcdutl snapshot restore .*--all .*(--dry-run|--print-commands)/,
      reason: "the output promised that the revision never decreases, which was wrong for a second restore",
      allows: ["output"],
    }),
  ),
];
