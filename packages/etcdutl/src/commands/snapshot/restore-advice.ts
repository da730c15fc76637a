// What to type after a restore has failed or succeeded.
import fs from "node:fs";
import path from "node:path";
import { DEFAULT_PEER_URL, ERROR, ExitError, shellCommand } from "@etcd-ts/cli";
import { OfflineError, offlineErrorText, parseInitialCluster } from "@etcd-ts/server/storage";
import type { CommandContext } from "../../context.ts";
import { asOperand } from "../../print.ts";

/** Returns the user's command with other flags: `true` adds one without a value, and `undefined` leaves one out. */
export function restoreCommand(
  { command, flags }: CommandContext,
  changes: Readonly<Record<string, string | true | undefined>>,
): string {
  const typed = command.options
    .filter((each) => flags.isTyped(each.name()) && flags.text(each.name()) !== each.defaultText)
    .map((each) => [each.name(), each.type === "bool" || flags.text(each.name())] as const);
  const words = Object.entries({ ...Object.fromEntries(typed), ...changes }).flatMap(([name, value]) =>
    value === undefined ? [] : `--${name}${value === true ? "" : `=${value}`}`,
  );
  return shellCommand(["etcdutl", "snapshot", "restore", ...command.args.map(asOperand), ...words]);
}

/** Adds advice to those of etcd's errors that do not say what to do. Returns other errors unchanged. */
export function withAdvice(context: CommandContext, error: unknown): unknown {
  if (!(error instanceof OfflineError)) return error;
  const advice = error.message.startsWith("couldn't find local name")
    ? nameAdvice(context)
    : error.message.startsWith("--initial-cluster has")
      ? peerUrlAdvice(context)
      : error.message.endsWith("not empty or could not be read")
        ? directoryAdvice(context, error.cause)
        : undefined;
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

function directoryAdvice({ flags }: CommandContext, cause: unknown): string {
  const dataDir = path.resolve(flags.string("data-dir") || `${flags.string("name")}.etcd`);
  if (cause !== undefined) return `another --data-dir: this one cannot be read (${offlineErrorText(cause)})`;
  const member = path.join(dataDir, "member");
  if (!fs.existsSync(member)) return "a new --data-dir: this one is not empty";
  const aside = `${shellCommand(["mv", member])} "$(${shellCommand(["mktemp", "-d", `${dataDir}.XXXX`])})"`;
  return `${aside}  # it holds a member: stop that first, or choose a new --data-dir`;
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
