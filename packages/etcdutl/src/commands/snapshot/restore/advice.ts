// Refuses command lines that contradict themselves, and says what to type after a restore has failed or succeeded.
import fs from "node:fs";
import path from "node:path";
import {
  badArgs,
  DEFAULT_MEMBER_NAME,
  DEFAULT_PEER_URL,
  ERROR,
  ExitError,
  shellCommand,
  type Report,
  sentence,
} from "@etcd-ts/cli";
import {
  DataDirLockedError,
  offlineErrorText,
  parseInitialCluster,
  RestoreRefusal,
  WrongLevelError,
} from "@etcd-ts/server/storage";
import { asOperand } from "../../../print.ts";
import { PLACEHOLDERS, type RestoreFlags, restoreCommandLine } from "../../../restore-command.ts";
import { requireSnapshotFile } from "./commands.ts";
import { clusterText } from "./members.ts";
import type { Options } from "./options.ts";
import type { Restore } from "./source.ts";

/** Returns the user's command with other flags. */
export const restoreCommand = ({ snapshotName, dataDir, typed }: Options, changes: RestoreFlags): string =>
  restoreCommandLine(snapshotName, {
    ...((changes.replace || changes.all) && { "data-dir": dataDir }),
    ...typed,
    // That flag has no effect, and etcdctl adds it.
    "initial-memory-map-size": undefined,
    ...changes,
  });

/** A restore into a directory named DATA_DIR would succeed, and etcd would start without it. */
function refusePlaceholders({ dataDir, walDir, initialCluster }: Options): void {
  const refuse = (placeholder: string, meaning: string): never => {
    throw badArgs(`${placeholder} is a placeholder: replace it with ${meaning}`);
  };
  if (dataDir === PLACEHOLDERS.dataDir) refuse(dataDir, "the --data-dir with which etcd runs, such as /var/lib/etcd");
  if (walDir === PLACEHOLDERS.walDir) refuse(walDir, "the --wal-dir with which etcd runs");
  if (initialCluster?.split(",").includes(PLACEHOLDERS.member))
    refuse(PLACEHOLDERS.member, "the member's --name and peer URL, such as a=https://10.0.0.1:2380");
}

export function refuseConflicts(options: Options): void {
  const { mode, printsCommands, markCompacted, bumpRevision = 0n } = options;
  if (mode === "single") {
    if (printsCommands)
      throw badArgs("--print-commands requires --all or --replace", restoreCommand(options, { all: true }));
    if (bumpRevision > 0n === markCompacted) return;
    const advice = markCompacted
      ? "add --bump-revision with the amount, or omit --mark-compacted"
      : restoreCommand(options, { "mark-compacted": true });
    throw badArgs("--mark-compacted required if --revision-bump > 0", advice);
  }
  if (mode === "replace") {
    if (options.dataDir === "") throw badArgs("--replace requires the member's --data-dir");
    refusePlaceholders(options);
    if (!options.isForAll || printsCommands) return;
    const text = "--replace restores the member of one machine, so --all requires --print-commands with it";
    throw badArgs(text, restoreCommand(options, { "print-commands": true }));
  }
  for (const [flag, value] of Object.entries({ name: options.name, "initial-advertise-peer-urls": options.peerUrls }))
    if (value !== undefined) throw badArgs(`--${flag} applies to a single member and cannot be used with --all`);
  if (printsCommands) requireSnapshotFile(options.snapshotName);
  else if (options.walDir !== undefined)
    throw badArgs("--wal-dir can be used with --all only together with --print-commands");
}

/** Adds advice to those of etcd's errors that do not say what to do. Returns other errors unchanged. */
export function withAdvice(options: Options, error: unknown): unknown {
  if (error instanceof DataDirLockedError && options.mode === "replace") {
    const text = `${error.message}; nothing was changed. Stop etcd first, or add --dry-run`;
    return new ExitError(ERROR, text, { cause: error });
  }
  if (error instanceof WrongLevelError) {
    const commands = error.meant.map((dir) => `\`${restoreCommand(options, { "data-dir": dir })}\``);
    const create = shellCommand(["mkdir", "-p", asOperand(path.join(options.dataDir, "member"))]);
    return new ExitError(ERROR, `${error.message}, with \`${create}\`. Otherwise, run ${commands.join(" or ")}`, {
      cause: error,
    });
  }
  if (!(error instanceof RestoreRefusal)) return error;
  const adviser = { unknownName: nameAdvice, otherPeerUrls: peerUrlAdvice, notEmpty: directoryAdvice }[error.kind];
  const advice = adviser(options, error.cause);
  return advice === undefined ? error : new ExitError(ERROR, error.message, { cause: error, advice });
}

function nameAdvice(options: Options): string {
  const { initialCluster, name = DEFAULT_MEMBER_NAME, peerUrls = DEFAULT_PEER_URL } = options;
  if (initialCluster === undefined)
    return `${restoreCommand(options, { "initial-cluster": clusterText(name, peerUrls.split(",")) })}  # list every member there`;
  const names = [...parseInitialCluster(initialCluster).keys()];
  return `--name with one of the members in --initial-cluster (${names.join(", ")}), or --all to restore all of them`;
}

function peerUrlAdvice(options: Options): string | undefined {
  const { initialCluster, name = DEFAULT_MEMBER_NAME, peerUrls = DEFAULT_PEER_URL } = options;
  if (initialCluster === undefined) return nameAdvice(options);
  if (peerUrls !== DEFAULT_PEER_URL) return undefined;
  return restoreCommand(options, {
    "initial-advertise-peer-urls": parseInitialCluster(initialCluster).get(name)?.join(),
  });
}

function directoryAdvice(options: Options, cause: unknown): string {
  if (cause !== undefined) return `another --data-dir: this one cannot be read (${offlineErrorText(cause)})`;
  if (!fs.existsSync(path.resolve(options.dataDir, "member"))) {
    if (options.isForAll) return "a new --data-dir: this one is not empty";
    return `${restoreCommand(options, { replace: true })}  # it has other files, which stay; or choose a new --data-dir`;
  }
  const command = restoreCommand(options, { replace: true, "print-commands": options.isForAll || undefined });
  return `${command}  # it holds a member: stop that first, or choose a new --data-dir`;
}

/** etcd holds each call with a login from before the restore, and not every watcher reads its keys again. */
export const RESTART_CLIENTS =
  "When the cluster runs, restart the clients that log in or watch keys: they may hang, or keep old values.";

/** Returns the lines that end a single restore on a terminal. */
export function nextStep({ options, plan }: Restore, restored: { dataDir: string; revision: number }): Report {
  const { dataDir, revision } = restored;
  const { name, walDir, peerUrls } = options;
  const flags = Object.entries({
    "data-dir": dataDir,
    name,
    "wal-dir": walDir,
    "initial-advertise-peer-urls": peerUrls,
  });
  const start = shellCommand([
    "etcd",
    ...flags.flatMap(([flag, value]) => (value === undefined ? [] : `--${flag}=${value}`)),
  ]);
  const others = plan.members.urlsByName.size > 1;
  const first = others ? "Restore the other members in the same way. Then start this one" : "Start the member";
  return [
    sentence(`Restored revision ${revision} into ${shellCommand([dataDir])}.`),
    sentence(`${first} with its usual settings, and:`, { command: start }),
  ];
}
