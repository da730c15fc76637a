// `snapshot restore --replace`: restores a stopped member where it stands.
import fs from "node:fs";
import {
  answersYes,
  canAsk,
  ERROR,
  ExitError,
  isBucketAddress,
  terminalText,
  renderReport,
  report,
  sentence,
} from "@etcd-ts/cli";
import type { SnapshotOutline } from "@etcd-ts/cli/operations";
import {
  type CheckedSnapshot,
  checkReplacement,
  checkSnapshot,
  type Replaced,
  replaceMember,
  requireStopped,
  RestoreRefusal,
} from "@etcd-ts/server/storage";
import { revisionOf } from "../../../database.ts";
import { hex, isJson, printJson } from "../../../print.ts";
import { runJob } from "../../../run-job.ts";
import { checkAdvice, checkCommand, numberedSteps, restoredText } from "./check.ts";
import { printOwnMember, refuseUnusedPlace } from "./any-machine.ts";
import { checkPlaces, type Places } from "./places.ts";
import { printCommands, requireSnapshotFile } from "./commands.ts";
import { type LocalMember, snapshotMembers } from "./members.ts";
import { checkAgainstOldData, stateOfMember } from "./old-data.ts";
import { type Restore, type Storage, storageOptions } from "./source.ts";
import { type Comparison, compare, startCountingOld } from "./comparison.ts";
import { droppedJson, replacedJson } from "./json.ts";
import { outcome, reportFindings, summary } from "./summary.ts";
import { fingerprintOf, requireUnchanged } from "./unchanged.ts";
import { droppedKeysOf, type LeasedKeys, leasedKeysOf, leasesReport } from "./leases.ts";
import { isPrintedCommand } from "./options.ts";

export type Replacement = Restore & { readonly snapshotRevision: number };

export async function restoreInPlace(context: Restore): Promise<void> {
  const { members, local, printsCommands } = context.plan;
  const state = stateOfMember(context);
  const isRestored = state === "restored" || state === "served";
  if (context.options.isForAnyMachine && local && !printsCommands && isRestored)
    return printOwnMember(context, local, state);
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

async function replaceHere(context: Replacement, local: LocalMember): Promise<void> {
  const { io, options, plan } = context;
  const storage = storageOptions(context);
  if (options.isDryRun) return printDryRun(context, local, await check(context, storage));

  await requireStopped(storage);
  // Without a question, the replacement is its own check, so that the snapshot is read only once.
  const asks = canAsk(io) && !options.isConfirmed;
  if (asks) {
    const fingerprint = fingerprintOf(context.file);
    const { expected, compared } = await check(context, storage);
    report(io.err, compared.table, summary(context, local, expected));
    await requireYes(context);
    requireUnchanged(context.file, fingerprint);
  } else report(io.err, (await checkPlaces(context, { isPlan: false })).warnings);

  const replaced = await runJob(context, (job) => replaceMember({ ...job, ...storage }, Date.now()));

  if (!asks) await reportFindings(context, replaced, { isPlan: false, facts: storage.facts });
  const leased = await droppedKeysOf(context, storage.facts);
  report(io.err, leasesReport(leased, false));
  if (isJson(context)) {
    printJson(context, {
      ...replacedJson(plan, local, replaced),
      ...droppedJson(leased.dropped),
      check: checkCommand(replaced),
    });
    return report(io.err, checkAdvice(context, replaced));
  }
  report(io.out, !asks && summary(context, local, replaced), outcome(context, replaced));
  report(io.err, numberedSteps(context, replaced));
}

interface Preview {
  readonly expected: Replaced;
  readonly compared: Comparison;
  readonly leased: LeasedKeys;
}

/** Changes nothing, and prints the warnings. */
async function check(context: Replacement, storage: Storage): Promise<Preview> {
  return preview(context, storage, (places) => {
    refuseUnusedPlace(context, places);
    return runJob(context, (job) => checkReplacement({ ...job, ...storage }, Date.now()));
  });
}

/** Prints the findings of `run`, which checks the snapshot with `storage`, and compares the snapshot with the old data. */
async function preview<T extends CheckedSnapshot>(
  context: Replacement,
  { facts }: Storage,
  run: (places: Places) => Promise<T>,
): Promise<Omit<Preview, "expected"> & { readonly expected: T }> {
  const { io, options } = context;
  // The dry run that printed the command has shown them.
  const showsLeases = !isPrintedCommand(options);
  if (showsLeases) facts.noteShortLeases();

  // The dry run of a command for any machine prints no counts.
  const isCompared = showsLeases || !(options.isForAnyMachine && options.isDryRun);
  await using oldKeys = isCompared ? startCountingOld(context) : undefined;
  const places = await checkPlaces(context, { isPlan: true });
  report(io.err, places.warnings);
  const expected = await run(places);
  await reportFindings(context, expected, { isPlan: true, facts });

  const leased = await (showsLeases ? leasedKeysOf : droppedKeysOf)(context, facts);
  const compared = isCompared ? await compare(context, facts, oldKeys, leased.dropped) : { table: undefined, json: {} };
  report(io.err, showsLeases && leasesReport(leased, true));
  return { expected, compared, leased };
}

function printDryRun(context: Replacement, local: LocalMember, { expected, compared }: Preview): void {
  const state = context.old ? "old" : "none";
  if (isJson(context))
    printJson(context, { dryRun: true, ...compared.json, ...replacedJson(context.plan, local, expected), state });
  else if (context.options.isForAnyMachine) printOwnMember(context, local, state);
  else report(context.io.out, compared.table, summary(context, local, expected), sentence("Nothing was changed."));
}

async function requireYes({ io, options, old }: Replacement): Promise<void> {
  const question = sentence(`Replace the data in ${options.dataDir}?${old ? " The old data is kept." : ""}`);
  if (!(await answersYes(io, renderReport(io.err, question).trimEnd())))
    throw new ExitError(ERROR, "nothing was changed");
}

function outlineOf({ options, plan, file }: Restore, { dbSize }: CheckedSnapshot): SnapshotOutline {
  return {
    members: snapshotMembers(plan.lists).map((member) => ({ ...member, id: hex(member.id) })),
    databaseBytes: dbSize,
    unpackedBytes: file === options.snapshotName ? 0 : fs.statSync(file).size,
  };
}

async function printForEachMachine(context: Replacement): Promise<void> {
  const { options, old, plan } = context;
  requireSnapshotFile(options.snapshotName);
  const storage = storageOptions(context);
  // Without old data, the directories and disks may be those of other machines.
  const {
    expected: checked,
    compared,
    leased,
  } = await preview(context, storage, () => (old ? checkReplacement(storage, Date.now()) : checkSnapshot(storage)));

  const firstStep = isBucketAddress(options.snapshotName)
    ? "Stop etcd on all machines."
    : "Copy the snapshot to each machine, and stop etcd on all of them.";
  printCommands(context, leased.dropped, {
    snapshotRevision: context.snapshotRevision,
    check: checkCommand(checked),
    restored: restoredText(checked),
    hasAlarms: checked.droppedAlarms !== undefined,
    json: {
      ...compared.json,
      origins: { members: plan.members.origin },
      outline: context.io.restoreStep && outlineOf(context, checked),
    },
    preface: [
      compared.table,
      sentence(`The members come from ${plan.members.origin}. ${firstStep}`),
      sentence(
        options.isForAnyMachine
          ? "Then run this command on each machine, and start etcd."
          : "Then run each machine's command, and start etcd. Take all commands from this one output.",
      ),
    ],
  });
  if (options.printsCommands || options.isDryRun) return;
  const text = "nothing was changed: all members need the same token and revision, so run the printed commands";
  throw new ExitError(ERROR, text);
}
