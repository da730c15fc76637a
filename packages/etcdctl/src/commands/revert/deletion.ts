// `revert --deletion`: restores the keys of one entry of `deletions`, each as it was before the accident touched it.
import { badArgs, ERROR, ExitError, fromBytes, isRepository, toBytes } from "@etcd-ts/cli";
import { DEFAULT_PREFIX, groupBy, select } from "@etcd-ts/kubernetes";
import { type KeySpan, KeySpool, prefixSpan, type Source } from "@etcd-ts/sources";
import { type Deletion, encryptionWarning, findDeletions } from "@etcd-ts/sources/deletions";
import { requireNotBoth } from "../../args/keys.ts";
import { changeOptions, connectForChanges, type WantedKey } from "../../changes/index.ts";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { withConsequence } from "../../errors.ts";
import { explainedFailure } from "../../failure/outage.ts";
import { clusterSource } from "../../sources/cluster.ts";
import { selectedSource } from "../../sources/flags.ts";
import { keyReaderOf, type OpenSource } from "./keys.ts";
import { readCluster } from "./kubernetes.ts";
import { statesOf } from "./rescued-keys.ts";
import { type Objects, type RestoreOptions, restoreKeys, warnOfVolumes } from "./restore.ts";
import { storedSources } from "./stored-sources.ts";
import { unfinishedWarning, withHeldKeys } from "./unfinished.ts";

/** The garbage collector usually deletes an owner's dependents within this many revisions. */
const COLLECTED_REVISIONS_MAX = 1_000;

export interface DeletionOptions extends RestoreOptions {
  /** The first revision of the entry. */
  readonly revision: number;
  /** The entry, if the caller has searched for it already. */
  readonly entry?: Deletion;
  readonly isRoutine?: boolean | undefined;
  /** The keys among which the entry was found. */
  readonly span: KeySpan;
  /** The time from which a repository was searched. */
  readonly sinceMs?: number | undefined;
  /** Undefined for the cluster's own history. */
  readonly openSource: OpenSource | undefined;
}

/** Reads the remaining flags, and connects. @throws ExitError */
export async function runRevertDeletion(
  context: CommandContext,
  args: readonly string[],
  given: Omit<RestoreOptions, "changes">,
): Promise<void> {
  const { flags, io } = context;
  const other = ["namespace", "object", "undo"].find((name) => flags.changed(name));
  requireNotBoth(true, other !== undefined, `--deletion and --${other}`);
  if (args.length > 1) throw badArgs("--deletion takes at most one prefix");
  const selection = selectedSource(context);
  if (!selection) requireNotBoth(true, flags.changed("rev"), "--deletion and --rev");
  if (!selection && flags.string("ended-leases") === "grant") throw badArgs("--ended-leases=grant requires --from");
  const times =
    flags.changed("since") && selection && isRepository(selection.location) && (await import("@etcd-ts/backup"));
  const sinceMs = times ? times.parseTime(flags.string("since"), Date.now(), "--since") : undefined;
  const changes = changeOptions(context, { mayAsk: selection?.location !== "-" });
  const span = prefixSpan(toBytes(args[0] ?? ""));
  await using stored = storedSources(io, selection);
  const openSource = stored.opener({ scope: span, use: "browsing" });
  await using connected = await connectForChanges({ ...context, connect: context.connectFully }, changes);
  const options = {
    ...given,
    revision: flags.number("deletion"),
    isRoutine: flags.bool("routine"),
    span,
    sinceMs,
    openSource,
    changes,
  };
  await revertDeletion(context, connected as Connected<CtlClient>, options);
}

/** @throws ExitError */
export async function revertDeletion(
  context: CommandContext,
  connected: Connected<CtlClient>,
  options: DeletionOptions,
): Promise<void> {
  using spool = new KeySpool();
  const prepare = async () => {
    await using source =
      (await options.openSource?.()) ??
      clusterSource(context, connected, { scope: options.span, isStrict: false, showsProgress: true });
    const entry = await withHeldKeys(options.entry ?? (await findEntry(source, options)), options.span);
    options.report(`Restoring ${entry.summary}, as before revision ${entry.revision}.`);
    const warning = await unfinishedWarning(context, connected, entry);
    if (warning) options.report(warning);
    const keys: WantedKey[] = [];
    for (const [revision, same] of groupBy(entry.keys, ({ stateRevision }) => stateRevision)) {
      const names = same.map(({ key }) => key);
      for (const each of await statesOf(entry.part, names, revision, spool)) keys.push(each);
    }
    return await withObjects(connected, entry, keys, options);
  };
  const wanted = await prepare().catch(async (error: unknown) => {
    throw withConsequence(await explainedFailure(connected, error), "nothing was changed");
  });
  await restoreKeys(context, connected, wanted, options);
}

/** @throws ExitError */
async function findEntry(
  source: Source,
  { revision, span, encryption, prefix, sinceMs, report, isRoutine = false }: DeletionOptions,
): Promise<Deletion> {
  const { name } = source.about;
  const request = { span, encryption, etcdPrefix: prefix, sinceMs, includesRoutine: isRoutine };
  const { entries, firstRevision } = await findDeletions(source, request);
  const entry = entries.find((each) => each.revision === revision && each.isRoutine === isRoutine);
  if (entry && !entry.isCompacted) {
    const isNearby = (other: Deletion): boolean =>
      other !== entry &&
      other.lastRevision >= revision &&
      other.revision <= entry.lastRevision + COLLECTED_REVISIONS_MAX;
    const warning = entry.etcdPrefix && encryptionWarning(entries.filter(isNearby));
    if (warning) report(warning);
    return entry;
  }
  if (entry || revision < firstRevision) {
    const cause = source.about.kind === "repository" ? `is not in ${name}` : `has been compacted in ${name}`;
    throw new ExitError(
      ERROR,
      `the state before revision ${revision} ${cause}: use --from with a backup or snapshot that has it`,
    );
  }
  const around = entries.find((each) => !each.isRoutine && each.revision < revision && revision <= each.lastRevision);
  const cure = around
    ? `it is within ${around.summary}, which is --deletion=${around.revision}`
    : "run etcdctl deletions, and use the whole command that it prints; a routine deletion needs --routine";
  throw new ExitError(ERROR, `no deletion begins at revision ${revision} in ${name}: ${cure}`);
}

/** Adds what the checks of Kubernetes need, if there are objects among the keys. */
async function withObjects(
  connected: Connected,
  entry: Deletion,
  keys: readonly WantedKey[],
  options: DeletionOptions,
): Promise<{ readonly keys: readonly WantedKey[]; readonly objects: Objects | undefined }> {
  const own = entry.keys.filter(({ namespace }) => namespace !== undefined);
  if (keys.length === 0)
    throw new ExitError(ERROR, `no key of that deletion existed before revision ${entry.revision}`);
  if (!own[0]) return { keys, objects: undefined };
  const sample = fromBytes(own[0].key);
  const cluster = await readCluster(connected, { ...options, prefix: options.prefix ?? entry.etcdPrefix }, sample);
  const prefix = options.prefix ?? entry.etcdPrefix ?? DEFAULT_PREFIX;
  const namespaces = new Set(own.map(({ namespace = "" }) => namespace));
  await warnOfVolumes(cluster, prefix, namespaces, options.report);
  const selection = select(cluster, undefined, keys);
  const selected = new Set(selection.objects.map(({ key }) => key));
  const leftOut = new Set(own.map(({ key }) => fromBytes(key)).filter((key) => !selected.has(key)));
  const [namespace = ""] = namespaces.size === 1 ? namespaces : [];
  const readSource = keyReaderOf(options.openSource, entry.revision - 1);
  return {
    keys: keys.filter(({ key }) => !leftOut.has(fromBytes(key))),
    objects: { cluster, prefix, selection, namespace, sourceRevision: entry.revision - 1, readSource },
  };
}
