// `snapshot restore --replace`: restores a stopped member where it stands.
import path from "node:path";
import { alignColumns, answersYes, badArgs, ERROR, ExitError, shouldConfirm, terminalText } from "@etcd-ts/cli";
import { type Member, parseInitialCluster } from "@etcd-ts/server/storage";
import {
  findOldMember,
  membersOfFiles,
  type Replaced,
  RestoreRefusal,
  replaceMember,
  requireStopped,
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
  optionsOf,
  requireSnapshotFile,
} from "./restore-commands.ts";
import { chooseLocalMember, chooseMembers, type LocalMember, type Origin } from "./restore-members.ts";
import { chosenBump, type RestoreSource } from "./restore-revision.ts";
import { reportContent } from "./restore-warning.ts";

/** The data that is replaced. Any part of it may be unreadable. */
interface OldData {
  readonly memberDir: string;
  readonly database: string | undefined;
  readonly revision: number | undefined;
  readonly members: readonly Member[];
  readonly own: Member | undefined;
}

interface Replacement {
  readonly context: CommandContext;
  readonly source: RestoreSource & { readonly file: string };
  readonly old: OldData | undefined;
  readonly plan: ClusterPlan & { readonly snapshotRevision: number };
  readonly warnOfMembers: () => void;
}

const dirsOf = ({ flags }: CommandContext) => ({ dataDir: flags.string("data-dir"), walDir: flags.string("wal-dir") });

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
    const [bump, revision] = [chosenBump(context, source), revisionOf(file)];
    // The restore explains a snapshot that cannot be read.
    if (revision !== undefined) checkRevisions(context, { name: snapshotName, revision, bump: bump.amount }, old);
    const plan = {
      ...{ snapshotName, chosen, initialCluster, bump },
      ...{ initialClusterToken: chosenToken(context), snapshotRevision: revision ?? 0 },
    };
    const replacement = { context, source, old, plan, warnOfMembers: members.warn };
    const isAgreed = flags.changed("initial-cluster-token") && flags.changed("bump-revision");
    const isAlone = parseInitialCluster(initialCluster).size === 1;
    try {
      if (local && !prints && (isAlone || isAgreed)) await replaceHere(replacement, local);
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

async function readOldData(context: CommandContext): Promise<OldData | undefined> {
  const found = findOldMember(dirsOf(context), Date.now());
  if (!found) return undefined;
  const { memberDir, walDir, database } = found;
  const files = { walDir, snapDir: path.join(memberDir, "snap"), database: database ?? "" };
  const { members, memberId } = await membersOfFiles(files).catch(() => ({ members: [], memberId: undefined }));
  const revision = database === undefined ? undefined : revisionOf(database);
  return { memberDir, database, revision, members, own: members.find(({ id }) => id === memberId) };
}

/** Refuses a printed command that meets another snapshot, or a cluster that has been restored since. */
function checkRevisions(
  { flags }: CommandContext,
  { name, revision, bump }: { readonly name: string; readonly revision: number; readonly bump: bigint },
  old: OldData | undefined,
): void {
  if (flags.changed("snapshot-revision") && flags.number("snapshot-revision") !== revision) {
    throw new ExitError(
      ERROR,
      `${sourceName(name)} has revision ${revision}, but this command is for a snapshot with revision ` +
        `${flags.text("snapshot-revision")}: copy the same snapshot to every machine`,
    );
  }
  const start = BigInt(revision) + bump;
  // They are equal if the command is repeated before etcd has started.
  if (bump === 0n || start >= (old?.revision ?? 0)) return;
  throw new ExitError(
    ERROR,
    `--bump-revision ${bump} leads to revision ${start}, below the revision ${old?.revision} of the old data, ` +
      "so clients would miss changes: run the command without --bump-revision and --initial-cluster-token",
  );
}

/** Reads both databases whole, so it is only for the question and the dry run. */
function comparison({ source, old, plan }: Replacement): { readonly text: string; readonly json: object } {
  const snapshot = { revision: plan.snapshotRevision, currentKeys: currentKeysOf(source.file) };
  const oldData = old && { revision: old.revision, currentKeys: old.database && currentKeysOf(old.database) };
  const cells = (facts: object): string[] => Object.values(facts).map((value) => String(value ?? "unknown"));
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
  const checked = await (old
    ? replaceMember({ ...options, isDryRun: true }, Date.now())
    : checkForOtherMachines(options));
  replacement.warnOfMembers();
  await reportContent(context, source, checked, { bump: plan.bump.amount, isPlan: true });
  const [compared, commands] = [comparison(replacement), commandsFor(context, plan)];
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
  let result = await run(previews);
  replacement.warnOfMembers();
  warnOfOtherMachine(context, local, old?.own);
  await reportContent(context, source, result, { bump: plan.bump.amount, isPlan: previews });
  if (previews) {
    const compared = comparison(replacement);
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
  const { keptDir, pendingChown, members, memberId, clusterId } = result;
  io.out.write(
    (previews ? "" : summary(plan, local, result)) +
      `Restored ${terminalText(options.dataDir)} as member ${hex(memberId)} of the new cluster ${hex(clusterId)}.\n` +
      (keptDir
        ? `The old data is in ${terminalText(keptDir)}.\n`
        : "It had no member: check that etcd uses this directory.\n") +
      (pendingChown ? chownText(pendingChown) : "") +
      `Start etcd with its usual settings.${members.length > 1 ? " It answers when a majority of the restored members runs." : ""}\n`,
  );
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
