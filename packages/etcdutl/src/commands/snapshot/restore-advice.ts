// What to type after a restore has failed or succeeded.
import fs from "node:fs";
import path from "node:path";
import { DEFAULT_PEER_URL, ERROR, ExitError, shellCommand } from "@etcd-ts/cli";
import { DataDirLockedError, offlineErrorText, parseInitialCluster } from "@etcd-ts/server/storage";
import { RestoreRefusal } from "@etcd-ts/server/tools";
import type { CommandContext } from "../../context.ts";
import { type RestoreFlags, restoreCommandLine } from "../../restore-command.ts";

/** Returns the directory that a plain restore writes. */
export const dataDirOf = ({ flags }: CommandContext): string =>
  flags.string("data-dir") || `${flags.string("name")}.etcd`;

/** Returns the user's command with other flags. */
export function restoreCommand(context: CommandContext, changes: RestoreFlags): string {
  const { command, flags } = context;
  const typed = command.options
    .filter((each) => flags.isTyped(each.name()) && flags.text(each.name()) !== each.defaultText)
    .map((each) => [each.name(), each.type === "bool" || flags.text(each.name())] as const);
  // That flag has no effect, and etcdctl adds it.
  const unused = { "initial-memory-map-size": undefined };
  const required = changes["replace"] || changes["all"] ? { "data-dir": dataDirOf(context) } : {};
  return restoreCommandLine(command.args[0] ?? "", {
    ...required,
    ...Object.fromEntries(typed),
    ...unused,
    ...changes,
  });
}

/** Adds advice to those of etcd's errors that do not say what to do. Returns other errors unchanged. */
export function withAdvice(context: CommandContext, error: unknown): unknown {
  if (error instanceof DataDirLockedError && context.flags.bool("replace")) {
    return new ExitError(ERROR, `${error.message}; nothing was changed. Stop etcd first, or add --dry-run`, {
      cause: error,
    });
  }
  if (!(error instanceof RestoreRefusal)) return error;
  const advice = { unknownName: nameAdvice, otherPeerUrls: peerUrlAdvice, notEmpty: directoryAdvice }[error.kind](
    context,
    error.cause,
  );
  return advice === undefined ? error : new ExitError(ERROR, error.message, { cause: error, advice });
}

function nameAdvice(context: CommandContext): string {
  const { flags } = context;
  if (flags.changed("initial-cluster")) {
    const names = [...parseInitialCluster(flags.string("initial-cluster")).keys()];
    return `--name with one of the members in --initial-cluster (${names.join(", ")}), or --all to restore all of them`;
  }
  const urls = flags.string("initial-advertise-peer-urls").split(",");
  const cluster = urls.map((url) => `${flags.string("name")}=${url}`).join(",");
  return `${restoreCommand(context, { "initial-cluster": cluster })}  # list every member there`;
}

function peerUrlAdvice(context: CommandContext): string | undefined {
  const { flags } = context;
  if (!flags.changed("initial-cluster")) return nameAdvice(context);
  if (flags.string("initial-advertise-peer-urls") !== DEFAULT_PEER_URL) return undefined;
  const urls = parseInitialCluster(flags.string("initial-cluster")).get(flags.string("name"));
  return restoreCommand(context, { "initial-advertise-peer-urls": urls?.join(",") });
}

function directoryAdvice(context: CommandContext, cause: unknown): string {
  const { flags } = context;
  const dataDir = path.resolve(dataDirOf(context));
  if (cause !== undefined) return `another --data-dir: this one cannot be read (${offlineErrorText(cause)})`;
  if (!fs.existsSync(path.join(dataDir, "member"))) {
    if (flags.bool("all")) return "a new --data-dir: this one is not empty";
    return `${restoreCommand(context, { replace: true })}  # it has other files, which stay; or choose a new --data-dir`;
  }
  const command = restoreCommand(context, { replace: true, "print-commands": flags.bool("all") || undefined });
  return `${command}  # it holds a member: stop that first, or choose a new --data-dir`;
}

/** Returns the lines that end a single restore on a terminal. */
export function nextStepText({ flags }: CommandContext, restored: { dataDir: string; revision: number }): string {
  const { dataDir, revision } = restored;
  const given = ["name", "wal-dir", "initial-advertise-peer-urls"].filter((name) => flags.changed(name));
  const start = shellCommand([
    "etcd",
    `--data-dir=${dataDir}`,
    ...given.map((name) => `--${name}=${flags.text(name)}`),
  ]);
  const others = parseInitialCluster(flags.string("initial-cluster")).size > 1;
  const first = others ? "Restore the other members in the same way. Then start this one" : "Start the member";
  return `Restored revision ${revision} into ${shellCommand([dataDir])}.\n${first} with its usual settings, and: ${start}\n`;
}
