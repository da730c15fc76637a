// The flags of `snapshot restore`. No other file of the restore reads them.
import type { Flags, restoreFlags } from "@etcd-ts/cli";
import { chosenBackend } from "../../../backend-flag.ts";
import type { CommandContext } from "../../../context.ts";
import type { GlobalFlag } from "../../../global-flags.ts";
import type { RestoreFlag, RestoreFlags } from "../../../restore-command.ts";

type Known = ReturnType<typeof restoreFlags>[number] | GlobalFlag;

/** `single` is etcd's own restore, into one new directory. */
export type Mode = "single" | "all" | "replace";
export type Options = Readonly<ReturnType<typeof readOptions>>;

/** Only the global flags can be read from it. */
export interface RestoreContext extends CommandContext {
  readonly flags: Flags<GlobalFlag>;
  readonly options: Options;
}

/** Returns whether a dry run of --replace has printed this command. */
export const isPrintedCommand = ({ snapshotRevision }: Options): boolean => snapshotRevision !== undefined;

/** The command for each machine gets these flags as they were given. */
const PASSED_ON = [
  "wal-dir",
  "backend",
  "compact",
  "quota-backend-bytes",
  "skip-hash-check",
  "identity",
  "s3-endpoint",
] as const;

/** A value that the plan can choose is undefined unless the user has given it. */
export function readOptions(context: CommandContext, snapshotName: string) {
  const flags: Flags<Known> = context.flags;
  const given = <T>(name: RestoreFlag, value: T): T | undefined => (flags.changed(name) ? value : undefined);
  const mode: Mode = flags.bool("replace") ? "replace" : flags.bool("all") ? "all" : "single";
  const passedOn = [...PASSED_ON, ...(mode === "replace" ? (["timeout"] as const) : [])];
  const typed = context.command.options
    .filter((each) => context.flags.isTyped(each.name()))
    .map((each) => ({ each, text: context.flags.text(each.name()) }))
    // In the other modes, a typed default overrules the plan. --bump-revision=0 does so in all.
    .filter(({ each, text }) => mode !== "single" || each.name() === "bump-revision" || text !== each.defaultText)
    .map(({ each, text }) => [each.name(), (each.type === "bool" && text === "true") || text]);
  return {
    mode,
    snapshotName,
    isForAll: flags.bool("all"),
    printsCommands: flags.bool("print-commands"),
    isForAnyMachine: flags.bool("any-machine"),
    isDryRun: flags.bool("dry-run"),
    isConfirmed: flags.bool("yes"),
    dataDir: flags.string("data-dir") || (mode === "single" ? `${flags.string("name")}.etcd` : ""),
    walDir: given("wal-dir", flags.string("wal-dir")),
    name: given("name", flags.string("name")),
    peerUrls: given("initial-advertise-peer-urls", flags.string("initial-advertise-peer-urls")),
    initialCluster: given("initial-cluster", flags.string("initial-cluster")),
    token: given("initial-cluster-token", flags.string("initial-cluster-token")),
    bumpRevision: given("bump-revision", flags.bigint("bump-revision")),
    dropsAlarms: given("drop-alarms", flags.bool("drop-alarms")),
    dropsShortLeases: given("drop-short-leases", flags.bool("drop-short-leases")),
    snapshotRevision: given("snapshot-revision", flags.bigint("snapshot-revision")),
    markCompacted: flags.bool("mark-compacted"),
    compacts: flags.bool("compact"),
    skipHashCheck: flags.bool("skip-hash-check"),
    quotaBytes: flags.number("quota-backend-bytes"),
    initialMemoryMapSize: flags.bigint("initial-memory-map-size"),
    backend: chosenBackend(context),
    /** For advice that repeats the user's command. */
    typed: Object.fromEntries(typed) as RestoreFlags,
    passedOn: Object.fromEntries(passedOn.map((name) => [name, given(name, flags.text(name))])) as RestoreFlags,
  };
}
