// The restore command for each machine of a cluster. They share one token and one revision.
import fs from "node:fs";
import { badArgs, blankLine, commandLine, type Report, renderReport, report, sentence } from "@etcd-ts/cli";
import type { AnyMachinePlan } from "@etcd-ts/cli/operations";
import { isJson, printJson } from "../../../print.ts";
import { type RestoreFlags, restoreCommandLine, restoreFlagWords } from "../../../restore-command.ts";
import { droppedJson } from "./json.ts";
import type { RestoreContext } from "./options.ts";
import { bumpReason } from "./revision.ts";
import type { Restore, Source } from "./source.ts";

export function requireSnapshotFile(snapshotName: string): void {
  const isStream =
    /^\/dev\/(?:fd\/|stdin$)/.test(snapshotName) || (fs.existsSync(snapshotName) && fs.statSync(snapshotName).isFIFO());
  if (snapshotName !== "-" && !isStream) return;
  throw badArgs(
    "the command for each machine requires a snapshot file, because each machine needs a copy: write the input to a file first",
  );
}

/** What the dry run of `--replace` has found. */
interface Checked {
  readonly snapshotRevision: number;
  /** The `doctor` command for the running cluster. */
  readonly check: string;
  /** The value of its `--restored`. */
  readonly restored: string;
  readonly hasAlarms: boolean;
  /** Printed before the commands. */
  readonly preface: Report;
  readonly json: object;
}

/**
 * Prints a shell script of comments and one command for each member. Without our own flags, the commands also work with
 * etcdutl 3.5 and 3.6.
 * @param droppedKeys the number of keys with short leases that the commands leave out; undefined if that is unknown
 */
export function printCommands(
  context: RestoreContext & Source & Pick<Restore, "plan">,
  droppedKeys: number | undefined,
  checked?: Checked,
): void {
  const { io, options, plan, point } = context;
  const { members, token, bump, dropsAlarms, dropsShortLeases } = plan;
  const replaces = plan.mode === "replace";
  const needsFlag = dropsAlarms.value && checked?.hasAlarms !== false;
  const dropsLeases = dropsShortLeases.value && (droppedKeys !== 0 || dropsShortLeases.origin === "the flags");
  // Without the flag, a cluster of one might choose a bump.
  const namesBump = bump.value > 0n || replaces || members.urlsByName.size === 1;
  const flagsWith = (member: RestoreFlags): RestoreFlags => ({
    "data-dir": [options.dataDir],
    replace: replaces || undefined,
    ...member,
    "initial-cluster": [members.value],
    "initial-cluster-token": [token.value],
    "bump-revision": namesBump ? [String(bump.value)] : undefined,
    "mark-compacted": bump.value > 0n || undefined,
    "snapshot-revision": checked && [String(checked.snapshotRevision)],
    yes: (replaces && options.isConfirmed) || undefined,
    "drop-alarms": needsFlag || (replaces ? options.dropsAlarms?.toString() : undefined),
    "drop-short-leases": dropsLeases || undefined,
    ...point?.selection,
    ...options.passedOn,
  });
  const commandWith = (member: RestoreFlags): string => restoreCommandLine(options.snapshotName, flagsWith(member));
  const common = options.isForAnyMachine ? commandWith({ "any-machine": true }) : undefined;
  const commands = [...members.urlsByName].map(([name, peerUrls]) => ({
    name,
    command: common ?? commandWith({ name: [name], "initial-advertise-peer-urls": [peerUrls.join()] }),
  }));
  const names = commands.map(({ name }) => name).toSorted();
  const forAnyMachine: AnyMachinePlan | undefined =
    checked && options.isForAnyMachine
      ? {
          members: names,
          flags: restoreFlagWords(flagsWith({ "any-machine": true, "data-dir": undefined })),
          walDir: options.walDir,
          restored: checked.restored,
          dropsShortLeases: dropsLeases,
        }
      : undefined;
  const json = {
    ...checked?.json,
    initialClusterToken: token.value,
    bumpRevision: Number(bump.value),
    ...droppedJson(droppedKeys ?? 0),
    commands,
    check: checked?.check,
    anyMachine: forAnyMachine,
  };
  if (isJson(context)) {
    printJson(context, json);
    return;
  }

  const [reason, ...more] = bumpReason(bump);
  const revision = [`The new revision is ${reason}`, ...more].map((line) => sentence(line));
  const ofOtherTools =
    dropsLeases &&
    !replaces &&
    sentence("etcd's own etcdutl lacks --drop-short-leases. To use that tool, omit the flag on all machines.");
  io.out.write(renderReport(io.out, [checked?.preface, revision, ofOtherTools], "# "));
  if (common !== undefined) {
    const comments = [`# members: ${names.join(" ")}`, `# check: ${checked?.check}`];
    const lines = [...comments, common].map((line) => commandLine(line, ""));
    report(io.out, blankLine, lines);
    return;
  }
  for (const { name, command } of commands)
    report(io.out, blankLine, commandLine(`# on the machine of ${name}:`, ""), commandLine(command, ""));
}
