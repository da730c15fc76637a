// Turns the flags of `revert` into one of the undo's wanted states.
import {
  badArgs,
  ERROR,
  ExitError,
  type Flags,
  isRepository,
  momentFlags,
  onlyArgument,
  shellCommand,
  terminalText,
  toBytes,
} from "@etcd-ts/cli";
import { parseObjectName } from "@etcd-ts/kubernetes";
import { ALL_KEYS, prefixSpan } from "@etcd-ts/sources";
import {
  type Deletion,
  deletedKeys,
  earlierKeys,
  missingObjects,
  type OpenSource,
  type Plan,
  parseRescueRecord,
  parseRevisions,
  withoutRescue,
  withoutRevisions,
} from "@etcd-ts/undo";
import { keyRange, listableRange, requireNotBoth } from "../../args/keys.ts";
import { firstRead } from "../../bulk/current-header.ts";
import { changeOptions, connectForChanges, kubernetesOptions, makeChanges } from "../../changes/index.ts";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { clusterSource } from "../../sources/cluster.ts";
import { selectedSource, sourceWords } from "../../sources/flags.ts";
import { historyCommand, revertCommand, type Search } from "./deletion-command.ts";
import { storedSources } from "./stored-sources.ts";

/** Checks the combination of the flags, and returns the key or the prefix. @throws ExitError */
function checkedKey({ flags }: CommandContext, args: readonly string[]): string {
  const given = (...names: readonly string[]): string | undefined => names.find((name) => flags.changed(name));
  const refuseBoth = (name: string, other: string | undefined): void =>
    requireNotBoth(flags.changed(name), other !== undefined, `--${name} and --${other}`);
  // Beside a key, --undo takes back a revert or an import, and without one a rescue.
  const rescueFlag = given("namespace", "object") ?? (args.length > 0 ? undefined : given("undo"));
  if (flags.bool("skip-checks"))
    refuseBoth("skip-checks", given("deletion") ?? rescueFlag ?? given("exclude", "encryption-config"));
  if (flags.bool("delete")) {
    refuseBoth("delete", given("deletion", "namespace", "object", "undo"));
    requireNotBoth(true, flags.bool("keep-existing"), "--delete and --keep-existing");
  }
  const needsDeletion = ["since", "routine", "only"].find((name) => flags.isTyped(name));
  if (needsDeletion && !given("deletion")) throw badArgs(`--${needsDeletion} requires --deletion`);
  if (given("deletion")) {
    const wrong = flags.list("deletion").find((id) => !/^\d+(?::|$)/.test(id));
    if (wrong !== undefined)
      throw new ExitError(
        ERROR,
        `--deletion takes what etcdctl deletions prints, such as 1234, not "${terminalText(wrong)}"`,
      );
    refuseBoth("deletion", given("namespace", "object", "undo") ?? (given("from") ? undefined : given("rev")));
    if (args.length > 1) throw badArgs("--deletion takes at most one prefix");
    return args[0] ?? "";
  }
  if (flags.list("replace").length > 0 && !given("namespace", "object"))
    throw badArgs("--replace requires --deletion, --namespace or --object");
  if (given("namespace", "object") && (args.length > 0 || flags.bool("prefix")))
    throw badArgs("--namespace and --object take no key; for the namespace of etcd's pods, use --kube-namespace");
  const key =
    rescueFlag && !flags.bool("prefix") ? "" : onlyArgument(args, "revert takes one key or, with --prefix, one prefix");
  if (given("rev") && flags.number("rev") <= 0) throw badArgs("--rev must be a positive revision number");
  if (given("namespace") && !/^[a-z\d][a-z\d-]*$/.test(flags.string("namespace")))
    throw badArgs("--namespace takes a name of lower-case letters, digits and hyphens");
  refuseBoth("undo", given("from", "rev", "object", "exclude", "replace"));
  return key;
}

/** The flags that a printed command repeats, apart from those of the source. */
const REPEATED_FLAGS = [
  "rev",
  "prefix",
  "etcd-prefix",
  "skip-checks",
  "ended-leases",
  "rate",
  "unchanged-since",
  "overwrite",
  "yes",
];

/** Returns lines with the same command twice: once so that it deletes the keys that the source lacks, and once not. */
function waysOn(context: CommandContext, key: string): string {
  const flags: Flags = context.flags;
  const source = sourceWords(context);
  const repeated = [...momentFlags().map((each) => each.name()), ...REPEATED_FLAGS]
    .filter((name) => flags.changed(name) && !source.some((word) => word.startsWith(`--${name}=`)))
    .map((name) => `--${name}=${flags.text(name)}`.replace(/^(--(?:prefix|skip-checks|overwrite|yes))=true$/, "$1"));
  const excluded = flags.list("exclude").map((name) => `--exclude=${name}`);
  const words = [...programWords(context), "revert", ...source, ...repeated, ...excluded];
  const commandWith = (flag: string): string =>
    shellCommand([...words, flag, ...(key.startsWith("-") ? ["--"] : []), key]);
  return (
    `To restore only the missing keys, and leave all others as they are: ${commandWith("--keep-existing")}\n` +
    `To restore all keys, and delete those that the source lacks: ${commandWith("--delete")}\n`
  );
}

/** @throws ExitError */
export async function runRevert(context: CommandContext, args: readonly string[]): Promise<void> {
  const { flags, io } = context;
  const key = checkedKey(context, args);
  const kubernetes = await kubernetesOptions(context, flags.changed("deletion") ? [] : flags.list("exclude"));
  const selection = selectedSource(context);
  const mode = ["deletion", "undo", "namespace", "object"].find((name) => flags.changed(name));
  if (!selection && !mode && !flags.changed("rev")) {
    const advice =
      "--from with a snapshot or a backup, or --rev with a revision; `etcdctl history` and `etcdctl deletions` show revisions";
    throw new ExitError(ERROR, 'required flag(s) "rev" not set', { advice });
  }
  if (!selection && flags.string("ended-leases") === "grant") throw badArgs("--ended-leases=grant requires --from");
  const changes = changeOptions(context, { mayAsk: selection?.location !== "-" });
  const [namespace, revision] = [flags.string("namespace"), selection ? 0 : flags.number("rev")];
  const undone = mode === "undo" && args.length > 0 ? parseRevisions(flags.string("undo")) : undefined;
  const record = mode === "undo" && !undone ? parseRescueRecord(flags.string("undo")) : undefined;
  const object = flags.changed("object")
    ? parseObjectName(flags.string("object"), { flag: "object", needsName: true })
    : undefined;
  const times =
    flags.changed("since") && selection && isRepository(selection.location) && (await import("@etcd-ts/backup"));
  const sinceMs = times ? times.parseTime(flags.string("since"), Date.now(), "--since") : undefined;

  await using stored = storedSources(io, selection);
  // A deletion is found with a watch.
  await using connected = await connectForChanges({ ...context, connect: context.connectFully }, changes);
  const rescueOptions = (search: Search | undefined, isStrict: boolean) => ({
    ...kubernetes,
    replaced: flags.list("replace"),
    program: programWords(context),
    commandOf: (entries: readonly Deletion[]) =>
      revertCommand(context, entries, search, flags.bool("dry-run") ? ["--dry-run"] : []),
    openHistory: (async (scope = ALL_KEYS) =>
      clusterSource(context, connected as Connected<CtlClient>, {
        scope,
        isStrict,
        showsProgress: true,
      })) as OpenSource,
  });
  const isOneKey = !mode && !flags.bool("prefix");
  const prepare: Parameters<typeof makeChanges>[2] = async (connection) => {
    if (record) return withoutRescue(connection, { ...kubernetes, ...record, namespace });
    if (undone) {
      return withoutRevisions(connection, {
        ...rescueOptions(undefined, true),
        openSource: undefined,
        span: listableRange(keyRange(key, undefined, flags.bool("prefix"), false)),
        revisions: undone,
        skipsChecks: flags.bool("skip-checks"),
      });
    }
    if (mode === "deletion") {
      const span = prefixSpan(toBytes(key));
      return deletedKeys(connection, {
        ...rescueOptions({ prefix: key, sinceMs }, false),
        ...{
          ids: flags.list("deletion").map((id) => id.replace(/^0+\B/, "")),
          only: flags.list("only"),
          except: flags.list("exclude"),
          isRoutine: flags.bool("routine"),
          historyCommand: historyCommand(context, key),
          span,
          sinceMs,
        },
        openSource: stored.opener({ scope: span, use: "browsing" }),
      });
    }
    if (mode) {
      const isGiven = flags.changed("rev") || (selection?.revision ?? selection?.time) !== undefined;
      return missingObjects(connection, {
        ...rescueOptions(undefined, true),
        ...{ namespace, object, revision: isGiven ? revision : undefined },
        openSource: stored.opener({ scope: ALL_KEYS, use: "history" }),
      });
    }
    const span = listableRange(keyRange(key, undefined, flags.bool("prefix"), false));
    const openSource = stored.opener({ scope: span, use: "state", writes: true });
    return earlierKeys(connection, {
      ...kubernetes,
      program: programWords(context),
      span,
      openSource,
      revision,
      mayBeFolder: isOneKey && (await firstRead(context, connected, span.key)).kvs.length === 0,
      skipsChecks: flags.bool("skip-checks"),
    });
  };
  const choosingFlags = ({ arrangement }: Plan): string | undefined => {
    if (mode === "deletion") return "--only or --exclude";
    return arrangement && mode !== "undo" ? "--exclude" : undefined;
  };
  // A wrong source looks the same as an order to delete the keys that it lacks.
  const waysWithoutAsking = selection && !mode && !flags.bool("delete") ? () => waysOn(context, key) : undefined;
  await makeChanges(context, connected, prepare, {
    ...changes,
    unchangedSince: changes.unchangedSince ?? (changes.overwrites ? undefined : undone?.last),
    choosingFlags,
    waysWithoutAsking,
    readsFirst: isOneKey,
  });
}
