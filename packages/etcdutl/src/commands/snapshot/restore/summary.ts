// What a restore in place says about its plan and its result.
import path from "node:path";
import { labelled, type Report, report, sentence, warning } from "@etcd-ts/cli";
import { accessOf, type CheckedSnapshot, type Replaced, type SnapshotFacts } from "@etcd-ts/server/storage";
import { chownAdvice } from "../../../chown-advice.ts";
import { hasKeys } from "../../../database.ts";
import { hex } from "../../../print.ts";
import { type LocalMember, snapshotMembers } from "./members.ts";
import { isPrintedCommand } from "./options.ts";
import { revisionLines } from "./revision.ts";
import type { Restore } from "./source.ts";
import { reportContent, warnOfMembers } from "./warning.ts";
import { doubtsAbout } from "./doubts.ts";

const NAMED_FILES_MAX = 10;

/** Prints the warnings and remarks on standard error. */
export async function reportFindings(
  context: Restore,
  found: CheckedSnapshot & Partial<Replaced>,
  { isPlan, facts }: { readonly isPlan: boolean; readonly facts: SnapshotFacts },
): Promise<void> {
  const { io, plan, old, file } = context;
  warnOfMembers(io, plan.lists);
  report(io.err, otherMachineWarning(context));
  await reportContent(context, found, isPlan);
  report(io.err, placeReport(found));
  if (!old) return;
  report(io.err, doubtsAbout({ members: snapshotMembers(plan.lists), access: accessOf(file) }, old.served));
  report(io.err, noKeysWarning(context, facts, isPlan ? undefined : (found.earlierKeptDir ?? found.keptDir)));
}

/** @param keptDir where the old data is, if it has been moved */
function noKeysWarning({ file, old }: Restore, facts: SnapshotFacts, keptDir: string | undefined): Report {
  const database = old?.served.database;
  if (database === undefined || hasKeys(file, facts) !== false) return undefined;
  return (
    hasKeys(keptDir === undefined ? database : path.join(keptDir, "snap", path.basename(database))) &&
    warning(
      "the snapshot has no keys, but the old data has some. It may have been saved from an empty etcd, or after the keys were lost.",
    )
  );
}

export const placeReport = (found: Partial<Replaced>): Report => [
  found.shortage !== undefined && warning(`${found.shortage}.`),
  otherFilesRemark(found),
];

function otherFilesRemark({ otherFiles = [] }: Partial<Replaced>): Report {
  if (otherFiles.length === 0) return undefined;
  const more = otherFiles.length > NAMED_FILES_MAX ? ` and ${otherFiles.length - NAMED_FILES_MAX} more` : "";
  const names = otherFiles.slice(0, NAMED_FILES_MAX).join(", ");
  return sentence(`These files stay in the data directory, and may describe the old member: ${names}${more}.`);
}

/** Only a warning, because a new machine may have a copy of another one's disk. */
export function otherMachineWarning({ old, plan: { local, members, printsCommands } }: Restore): Report {
  const own = old?.served.own;
  if (!own || !local || printsCommands) return undefined;
  const isListed = members.urlsByName.get(own.name)?.join() === own.peerUrls.join();
  if (!isListed || own.name === local.name.value) return undefined;
  return warning(
    `this command is for the member ${local.name.value}, but the old data is that of ${own.name}. If this is the machine of ${own.name}, run its command.`,
  );
}

export function summary(context: Restore, { name, peerUrls }: LocalMember, { revision }: Replaced): Report {
  const { plan, options } = context;
  // The dry run has shown the members, and has explained the revision.
  if (isPrintedCommand(options) && !options.isDryRun)
    return sentence(`This command is for the member ${name.value} at ${peerUrls.value}.`);
  return labelled([
    ["name", `${name.value} (from ${name.origin})`],
    ["peer URLs", `${peerUrls.value} (from ${peerUrls.origin})`],
    ["members", `${plan.members.value} (from ${plan.members.origin})`],
    ...revisionLines(plan.bump, revision).map((line, i) => [i === 0 ? "revision" : "", line] as const),
  ]);
}

export function outcome({ options, old }: Restore, replaced: Replaced): Report {
  const { pendingChown, memberId, clusterId } = replaced;
  return [
    sentence(`Restored ${options.dataDir} as member ${hex(memberId)} of the new cluster ${hex(clusterId)}.`),
    keptData(replaced),
    old?.isEmpty && sentence("That member never had data. If etcd runs with a --wal-dir, this command needs it too."),
    pendingChown && chownAdvice(pendingChown),
  ];
}

function keptData({ keptDir, earlierKeptDir }: Replaced): Report {
  if (keptDir === undefined) return sentence("It had no member: check that etcd uses this directory.");
  return [
    sentence(`The old data is in ${earlierKeptDir ?? keptDir}.`),
    earlierKeptDir !== undefined && sentence(`${keptDir} has only an earlier restore, which etcd has never used.`),
  ];
}
