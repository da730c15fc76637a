// `snapshot restore --replace`: restores a stopped member where it stands.
import { alignColumns, answersYes, canAsk, ERROR, ExitError, terminalText } from "@etcd-ts/cli";
import { parseInitialCluster } from "@etcd-ts/server/storage";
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
import { currentKeysOf, revisionOf } from "../../database.ts";
import { hex, isJson, printJson } from "../../print.ts";
import { runJob } from "../../run-job.ts";
import { sourceName } from "../../snapshot-input.ts";
import { RESTART_CLIENTS } from "./restore-advice.ts";
import { checkForOtherMachines, printCommands, requireSnapshotFile } from "./restore-commands.ts";
import { type LocalMember, memberJson } from "./restore-members.ts";
import { checkAgainstOldData } from "./restore-old-data.ts";
import type { Plan } from "./restore-plan.ts";
import { revisionText } from "./restore-revision.ts";
import { type Restore, storageOptions } from "./restore-source.ts";
import { reportContent, warnOfMembers } from "./restore-warning.ts";

const NAMED_FILES_MAX = 10;

type Replacement = Restore & { readonly snapshotRevision: number };

export async function restoreInPlace(context: Restore): Promise<void> {
  const { members, local, printsCommands } = context.plan;
  const revision = revisionOf(context.file);
  // The restore explains a snapshot that cannot be read.
  if (revision !== undefined) checkAgainstOldData(context, revision);
  const replacement = { ...context, snapshotRevision: revision ?? 0 };
  try {
    await (local && !printsCommands ? replaceHere(replacement, local) : printForEachMachine(replacement));
  } catch (error) {
    if (!(error instanceof RestoreRefusal) || error.kind === "notEmpty" || members.origin === "the flags") throw error;
    const text =
      `--name or --initial-advertise-peer-urls does not match the members in ${members.origin}: ${terminalText(members.value)}. ` +
      "For other names or addresses, list all members in --initial-cluster";
    throw new ExitError(ERROR, text, { cause: error });
  }
}

/** Reads the old database whole, so it is only for the question and the dry run. */
const startCountingOld = ({ old }: Restore): PendingCount | undefined =>
  old?.database === undefined ? undefined : startKeyCount(old.database);

async function comparison(context: Replacement, facts: SnapshotFacts, oldKeys: PendingCount | undefined) {
  const { options, file, old } = context;
  const snapshot = { revision: context.snapshotRevision, currentKeys: currentKeysOf(file, undefined, facts) };
  const oldData = old && { revision: old.revision, currentKeys: await oldKeys?.result() };
  const cells = (data: object): string[] => Object.values(data).map((value) => String(value ?? "unknown"));
  const text = alignColumns([
    ["REVISION", "CURRENT KEYS", "DATA"],
    [...cells(snapshot), `the snapshot, ${sourceName(options.snapshotName)}`],
    oldData ? [...cells(oldData), `the old data, ${old.memberDir}`] : ["-", "-", "the data directory has no member"],
  ]);
  return { text, json: { snapshotData: snapshot, oldData } };
}

async function printForEachMachine(context: Replacement): Promise<void> {
  const { io, options, old, plan } = context;
  requireSnapshotFile(options.snapshotName);
  const storage = storageOptions(context);
  await using oldKeys = startCountingOld(context);
  const checked = await (old
    ? replaceMember({ ...storage, isDryRun: true }, Date.now())
    : checkForOtherMachines(storage));
  warnOfMembers(io, plan.lists);
  await reportContent(context, checked, true);
  reportDirectory(context, checked);

  const compared = await comparison(context, storage.facts, oldKeys);
  printCommands(context, {
    snapshotRevision: context.snapshotRevision,
    hasAlarms: checked.droppedAlarms !== undefined,
    json: { ...compared.json, origins: { members: plan.members.origin } },
    text:
      `${compared.text}The members come from ${plan.members.origin}. Copy the snapshot to each machine, and stop etcd on all of them.\n` +
      "Then run each machine's command, and start etcd. Take all commands from this one output.\n",
  });
  if (options.printsCommands || options.isDryRun) return;
  const text = "nothing was changed: all members need the same token and revision, so run the printed commands";
  throw new ExitError(ERROR, text);
}

async function replaceHere(context: Replacement, local: LocalMember): Promise<void> {
  const { io, options, old, plan } = context;
  const storage = storageOptions(context);
  const run = (isDryRun: boolean): Promise<Replaced> =>
    runJob(context, (job) => replaceMember({ ...job, ...storage, isDryRun }, Date.now()));
  const previews = options.isDryRun || (canAsk(io) && !options.isConfirmed);
  if (!options.isDryRun) await requireStopped(storage);
  await using oldKeys = previews ? startCountingOld(context) : undefined;
  let result = await run(previews);
  warnOfMembers(io, plan.lists);
  warnOfOtherMachine(context, local.name.value);
  await reportContent(context, result, previews);
  reportDirectory(context, result);
  if (previews) {
    const compared = await comparison(context, storage.facts, oldKeys);
    const text = compared.text + summary(context, local, result);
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
    (previews ? "" : summary(context, local, result)) +
      `Restored ${terminalText(options.dataDir)} as member ${hex(memberId)} of the new cluster ${hex(clusterId)}.\n` +
      keptText(result) +
      (old?.isEmpty ? "That member never had data. If etcd runs with a --wal-dir, this command needs it too.\n" : "") +
      (pendingChown ? chownText(pendingChown) : "") +
      `Start etcd with its usual settings.${members.length > 1 ? " It answers when a majority of the restored members runs." : ""}\n`,
  );
  io.err.write(RESTART_CLIENTS);
}

function keptText({ keptDir, earlierKeptDir }: Replaced): string {
  if (keptDir === undefined) return "It had no member: check that etcd uses this directory.\n";
  const text = `The old data is in ${terminalText(earlierKeptDir ?? keptDir)}.\n`;
  return earlierKeptDir
    ? `${text}${terminalText(keptDir)} has only an earlier restore, which etcd has never used.\n`
    : text;
}

function reportDirectory({ io }: Restore, { shortage, otherFiles = [] }: Partial<Replaced>): void {
  if (shortage !== undefined) io.err.write(`Warning: ${terminalText(shortage)}.\n`);
  if (otherFiles.length === 0) return;
  const more = otherFiles.length > NAMED_FILES_MAX ? ` and ${otherFiles.length - NAMED_FILES_MAX} more` : "";
  const names = terminalText(otherFiles.slice(0, NAMED_FILES_MAX).join(", "));
  io.err.write(`These files stay in the data directory, and may describe the old member: ${names}${more}.\n`);
}

/** Only a warning, because a new machine may have a copy of another one's disk. */
function warnOfOtherMachine({ io, old, plan }: Restore, localName: string): void {
  const isOwn = ([name, urls]: [string, string[]]): boolean =>
    name === old?.own?.name && urls.join() === old.own.peerUrls.join();
  const [name = localName] = [...parseInitialCluster(plan.members.value)].find(isOwn) ?? [];
  if (name === localName) return;
  const text = `this command is for the member ${localName}, but the old data is that of ${name}. If this is the machine of ${name}, run its command.`;
  io.err.write(`Warning: ${terminalText(text)}\n`);
}

const summary = ({ io, plan }: Restore, { name, peerUrls }: LocalMember, { revision }: Replaced): string =>
  `name       ${terminalText(name.value)} (from ${name.origin})\n` +
  `peer URLs  ${terminalText(peerUrls.value)} (from ${peerUrls.origin})\n` +
  `members    ${terminalText(plan.members.value)} (from ${plan.members.origin})\n` +
  `revision   ${revisionText(io.out, plan.bump, revision).replace("\n", "\n           ")}\n`;

function jsonOf(plan: Plan, { name, peerUrls }: LocalMember, result: Replaced): object {
  const { clusterId, memberId, members, pendingChown, ...rest } = result;
  return {
    ...rest,
    name: name.value,
    origins: { name: name.origin, peerURLs: peerUrls.origin, members: plan.members.origin },
    initialClusterToken: plan.token.value,
    bumpRevision: Number(plan.bump.value),
    clusterId: hex(clusterId),
    memberId: hex(memberId),
    members: members.map(memberJson),
    ...(pendingChown && { chown: chownCommand(pendingChown) }),
  };
}
