// `snapshot restore --replace`: restores a stopped member where it stands.
import { alignColumns, answersYes, badArgs, ERROR, ExitError, shouldConfirm, terminalText } from "@etcd-ts/cli";
import { type Member, parseInitialCluster } from "@etcd-ts/server/storage";
import {
  type PendingCount,
  type Replaced,
  RestoreRefusal,
  replaceMember,
  requireStopped,
  type SnapshotFacts,
  startKeyCount,
} from "@etcd-ts/server/tools";
import { chownCommand, chownText } from "../../chown-advice.ts";
import type { CommandContext } from "../../context.ts";
import { currentKeysOf, revisionOf } from "../../database.ts";
import { hex, isJson, printJson } from "../../print.ts";
import { runJob } from "../../run-job.ts";
import { sourceName, withDatabase } from "../../snapshot-input.ts";
import { restoreCommand } from "./restore-advice.ts";
import {
  type ClusterPlan,
  checkForOtherMachines,
  chosenToken,
  commandsFor,
  firstMemberOf,
  isAgreed,
  optionsOf,
  requireSnapshotFile,
} from "./restore-commands.ts";
import { chooseLocalMember, chooseMembers, type LocalMember, type Origin } from "./restore-members.ts";
import { checkAgainstOldData, dirsOf, type OldData, type ReplacePlan, readOldData } from "./restore-old-data.ts";
import { chosenBump, type RestoreSource } from "./restore-revision.ts";
import { reportContent } from "./restore-warning.ts";

const NAMED_FILES_MAX = 10;

interface Replacement {
  readonly context: CommandContext;
  readonly source: RestoreSource & { readonly file: string };
  readonly old: OldData | undefined;
  readonly plan: ReplacePlan;
  readonly warnOfMembers: () => void;
}

export async function restoreInPlace(context: CommandContext, snapshotName: string): Promise<void> {
  const { flags } = context;
  const { dataDir } = dirsOf(context);
  if (dataDir === "") throw badArgs("--replace requires the member's --data-dir");
  const prints = flags.bool("print-commands");
  if (flags.bool("all") && !prints) {
    const text = "--replace restores the member of one machine, so --all requires --print-commands with it";
    throw badArgs(text, restoreCommand(context, { "print-commands": true }));
  }
  const old = await readOldData(context);
  const wrongHash = flags.bool("skip-hash-check") ? "ignore" : "caller";
  await withDatabase(context, snapshotName, { dataDir, wrongHash }, async (file, chosen) => {
    const source = { name: snapshotName, file, chosen, replacedRevision: old?.revision };
    const members = chooseMembers(context, file, old?.members);
    const local = chooseLocalMember(context, members, old?.own);
    const { initialCluster } = local ?? members;
    const revision = revisionOf(file);
    const isAlone = parseInitialCluster(initialCluster).size === 1;
    const restoresHere = local !== undefined && !prints && (isAlone || isAgreed(context));
    const plan = {
      snapshotName,
      chosen,
      initialCluster,
      initialClusterToken: chosenToken(context),
      bump: chosenBump(context, source),
      snapshotRevision: revision ?? 0,
      // A command line that fixes the IDs keeps the alarms, as it does with other tools, on which other machines may run it.
      dropsAlarms: flags.changed("drop-alarms") ? flags.bool("drop-alarms") : isAlone || !isAgreed(context),
    };
    // The restore explains a snapshot that cannot be read.
    if (revision !== undefined) checkAgainstOldData(context, plan, old);
    const replacement = { context, source, old, plan, warnOfMembers: members.warn };
    try {
      if (restoresHere) await replaceHere(replacement, local);
      else await printForEachMachine(replacement, local, members.origin);
    } catch (error) {
      if (!(error instanceof RestoreRefusal) || error.kind === "notEmpty" || members.origin === "the flags")
        throw error;
      const text =
        `--name or --initial-advertise-peer-urls does not match the members in ${members.origin}: ${terminalText(initialCluster)}. ` +
        "For other names or addresses, list all members in --initial-cluster";
      throw new ExitError(ERROR, text, { cause: error });
    }
  });
}

/** Reads the old database whole, so it is only for the question and the dry run. */
const startCountingOld = (old: OldData | undefined): PendingCount | undefined =>
  old?.database === undefined ? undefined : startKeyCount(old.database);

async function comparison(
  { source, old, plan }: Replacement,
  facts: SnapshotFacts,
  oldKeys: PendingCount | undefined,
): Promise<{ readonly text: string; readonly json: object }> {
  const snapshot = { revision: plan.snapshotRevision, currentKeys: currentKeysOf(source.file, undefined, facts) };
  const oldData = old && { revision: old.revision, currentKeys: await oldKeys?.result() };
  const cells = (data: object): string[] => Object.values(data).map((value) => String(value ?? "unknown"));
  const text = alignColumns([
    ["REVISION", "CURRENT KEYS", "DATA"],
    [...cells(snapshot), `the snapshot, ${sourceName(source.name)}`],
    oldData ? [...cells(oldData), `the old data, ${old.memberDir}`] : ["-", "-", "the data directory has no member"],
  ]);
  return { text, json: { snapshotData: snapshot, oldData } };
}

async function printForEachMachine(
  replacement: Replacement,
  local: LocalMember | undefined,
  origin: Origin,
): Promise<void> {
  const { context, source, old, plan } = replacement;
  const { flags, io } = context;
  requireSnapshotFile(source.name);
  const options = { ...optionsOf(context, plan, source.file), ...(local ?? firstMemberOf(plan)), ...dirsOf(context) };
  await using oldKeys = startCountingOld(old);
  const checked: Partial<Replaced> & Omit<Replaced, "keptDir" | "otherFiles"> = await (old
    ? replaceMember({ ...options, isDryRun: true }, Date.now())
    : checkForOtherMachines(options));
  replacement.warnOfMembers();
  await reportContent(context, source, checked, { bump: plan.bump.amount, isPlan: true });
  reportDirectory(context, checked);
  const compared = await comparison(replacement, options.facts, oldKeys);
  // Without alarms, the commands need no flag that earlier releases lack.
  const commands = commandsFor(context, { ...plan, dropsAlarms: checked.droppedAlarms !== undefined });
  if (isJson(context)) printJson(context, { ...compared.json, origins: { members: origin }, ...commands.json });
  else {
    const steps =
      `The members come from ${origin}. Copy the snapshot to each machine, and stop etcd on all of them.\n` +
      "Then run each machine's command, and start etcd. Take all commands from this one output.\n";
    io.out.write((compared.text + steps).replaceAll(/^(?=.)/gm, "# ") + commands.text);
  }
  if (flags.bool("print-commands") || flags.bool("dry-run")) return;
  throw new ExitError(
    ERROR,
    "nothing was changed: all members need the same token and revision, so run the printed commands",
  );
}

async function replaceHere(replacement: Replacement, local: LocalMember): Promise<void> {
  const { context, source, old, plan } = replacement;
  const { io } = context;
  const options = { ...optionsOf(context, plan, source.file), ...local, ...dirsOf(context) };
  const run = (isDryRun: boolean): Promise<Replaced> =>
    runJob(context, (job) => replaceMember({ ...job, ...options, isDryRun }, Date.now()));
  const previews = options.isDryRun || shouldConfirm(context);
  if (!options.isDryRun) await requireStopped(options);
  await using oldKeys = previews ? startCountingOld(old) : undefined;
  let result = await run(previews);
  replacement.warnOfMembers();
  warnOfOtherMachine(context, local, old?.own);
  await reportContent(context, source, result, { bump: plan.bump.amount, isPlan: previews });
  reportDirectory(context, result);
  if (previews) {
    const compared = await comparison(replacement, options.facts, oldKeys);
    const text = compared.text + summary(plan, local, result);
    if (options.isDryRun) {
      if (isJson(context)) printJson(context, { dryRun: true, ...compared.json, ...jsonOf(plan, local, result) });
      else io.out.write(`${text}Nothing was changed.\n`);
      return;
    }
    const question = `${text}Replace the data in ${terminalText(options.dataDir)}?${old ? " The old data is kept." : ""}`;
    if (!(await answersYes(io, question))) throw new ExitError(ERROR, "nothing was changed");
    result = await run(false);
  }
  if (isJson(context)) return printJson(context, jsonOf(plan, local, result));
  const { pendingChown, members, memberId, clusterId } = result;
  io.out.write(
    (previews ? "" : summary(plan, local, result)) +
      `Restored ${terminalText(options.dataDir)} as member ${hex(memberId)} of the new cluster ${hex(clusterId)}.\n` +
      keptText(result) +
      (old?.isEmpty ? "That member never had data. If etcd runs with a --wal-dir, this command needs it too.\n" : "") +
      (pendingChown ? chownText(pendingChown) : "") +
      `Start etcd with its usual settings.${members.length > 1 ? " It answers when a majority of the restored members runs." : ""}\n`,
  );
}

function keptText({ keptDir, earlierKeptDir }: Replaced): string {
  if (keptDir === undefined) return "It had no member: check that etcd uses this directory.\n";
  const text = `The old data is in ${terminalText(earlierKeptDir ?? keptDir)}.\n`;
  return earlierKeptDir
    ? `${text}${terminalText(keptDir)} has only an earlier restore, which etcd has never used.\n`
    : text;
}

function reportDirectory({ io }: CommandContext, { shortage, otherFiles = [] }: Partial<Replaced>): void {
  if (shortage !== undefined) io.err.write(`Warning: ${terminalText(shortage)}.\n`);
  if (otherFiles.length === 0) return;
  const more = otherFiles.length > NAMED_FILES_MAX ? ` and ${otherFiles.length - NAMED_FILES_MAX} more` : "";
  const names = terminalText(otherFiles.slice(0, NAMED_FILES_MAX).join(", "));
  io.err.write(`These files stay in the data directory, and may describe the old member: ${names}${more}.\n`);
}

/** Only a warning, because a new machine may have a copy of another one's disk. */
function warnOfOtherMachine({ io }: CommandContext, local: LocalMember, own: Member | undefined): void {
  const isOwn = ([name, urls]: [string, string[]]): boolean =>
    name === own?.name && urls.join() === own.peerUrls.join();
  const [name = local.name] = [...parseInitialCluster(local.initialCluster)].find(isOwn) ?? [];
  if (name === local.name) return;
  const text = `this command is for the member ${local.name}, but the old data is that of ${name}. If this is the machine of ${name}, run its command.`;
  io.err.write(`Warning: ${terminalText(text)}\n`);
}

const summary = ({ bump }: ClusterPlan, { origins, ...local }: LocalMember, { revision }: Replaced): string =>
  `name       ${terminalText(local.name)} (from ${origins.name})\n` +
  `peer URLs  ${terminalText(local.initialAdvertisePeerUrls)} (from ${origins.peerURLs})\n` +
  `members    ${terminalText(local.initialCluster)} (from ${origins.members})\n` +
  `revision   ${revision}: ${bump.reason.replace("\n", "\n           ")}\n`;

function jsonOf({ initialClusterToken, bump }: ClusterPlan, { name, origins }: LocalMember, result: Replaced): object {
  const { clusterId, memberId, members, pendingChown, ...rest } = result;
  return {
    ...{ ...rest, name, origins, initialClusterToken, bumpRevision: Number(bump.amount) },
    ...{ clusterId: hex(clusterId), memberId: hex(memberId) },
    members: members.map(({ id, name, peerUrls }) => ({ id: hex(id), name, peerURLs: peerUrls })),
    ...(pendingChown && { chown: chownCommand(pendingChown) }),
  };
}
