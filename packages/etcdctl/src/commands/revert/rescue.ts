// `revert --namespace` and `revert --object`: brings back what is missing of a namespace or an object of Kubernetes.
import { ERROR, ExitError, fromBytes, toBytes } from "@etcd-ts/cli";
import { findTarget, holdsOthers, type parseObjectName, scopeOf, select } from "@etcd-ts/kubernetes";
import { KeySpool, type Source } from "@etcd-ts/sources";
import { type Deletion, findDeletions, isOpen } from "@etcd-ts/sources/deletions";
import { prefixRange } from "../../args/keys.ts";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { errorText, withConsequence } from "../../errors.ts";
import { explainedFailure } from "../../failure/outage.ts";
import { clusterSource } from "../../sources/cluster.ts";
import { revertCommand } from "./deletion-command.ts";
import { keyReaderOf, type OpenSource } from "./keys.ts";
import { readCluster } from "./kubernetes.ts";
import { type Rescued, rescuedKeys } from "./rescued-keys.ts";
import { type Objects, type RestoreOptions, restoreKeys, terminatingError, warnOfVolumes } from "./restore.ts";

export interface RescueOptions extends RestoreOptions {
  /** Empty for an object of the whole cluster. */
  readonly namespace: string;
  /** Undefined for the whole namespace. */
  readonly object: ReturnType<typeof parseObjectName> | undefined;
  /** Undefined for the cluster's own history. */
  readonly openSource: OpenSource | undefined;
  /** 0 for the one at which the source was opened; undefined for the one before the deletion. */
  readonly revision: number | undefined;
}

/** A namespace may have been emptied up to this many revisions before its own deletion. */
const EMPTIED_REVISIONS_MAX = 2_000;
const DELETIONS_NAMED_MAX = 5;

/** @throws ExitError */
export async function rescue(
  context: CommandContext,
  connected: Connected<CtlClient>,
  options: RescueOptions,
): Promise<void> {
  const { namespace, object, openSource, encryption, report } = options;
  using spool = new KeySpool();
  const prepare = async () => {
    const cluster = await readCluster(connected, options);
    const { prefix } = cluster;
    await warnOfVolumes(cluster, prefix, namespace === "" ? undefined : new Set([namespace]), report);
    const target = await findTarget(cluster, namespace, object);
    const { place } = target;
    if (target.isTerminating && (holdsOthers(place) || !options.replaced?.length))
      throw await terminatingError(cluster, place);
    const scope = prefixRange(toBytes(`${prefix}/`));
    await using source =
      (await openSource?.()) ?? clusterSource(context, connected, { scope, isStrict: true, showsProgress: true });
    const rescued = await rescuedKeys(source, { target, encryption, given: options.revision, spool, report });
    const selection = select(cluster, place, rescued.keys);
    const selected = new Set(selection.objects.map(({ key }) => key));
    const objects = {
      cluster,
      prefix,
      selection,
      namespace: scopeOf(place),
      sourceRevision: rescued.revision,
      readSource: keyReaderOf(openSource, rescued.revision),
    };
    const isSearched = !object && options.revision === undefined;
    const failureAfter = isSearched
      ? await noteEarlierDeletions(context, source, { objects, rescued, selected }, options)
      : undefined;
    return {
      keys: rescued.keys.filter(({ key }) => selected.has(fromBytes(key))),
      objects: { ...objects, ...(failureAfter && { failureAfter }) },
    };
  };
  const wanted = await prepare().catch(async (error: unknown) => {
    throw withConsequence(await explainedFailure(connected, error), "nothing was changed");
  });
  await restoreKeys(context, connected, wanted, options);
}

/** Names the deletions of a namespace's objects that its restore point is too late for, as after `helm uninstall`. */
async function noteEarlierDeletions(
  context: CommandContext,
  source: Source,
  {
    objects,
    rescued,
    selected,
  }: { readonly objects: Objects; readonly rescued: Rescued; readonly selected: ReadonlySet<string> },
  { encryption, report }: RescueOptions,
): Promise<Objects["failureAfter"]> {
  const { cluster, prefix, namespace, selection } = objects;
  const span = prefixRange(toBytes(`${prefix}/`));
  const from = rescued.isLatest ? undefined : rescued.revision - EMPTIED_REVISIONS_MAX;
  // The keys have been read, so a damaged part of a backup must not stop their rescue.
  const { entries } = await findDeletions(source, { span, encryption, etcdPrefix: prefix, from }).catch(
    (error: unknown) => {
      if (error instanceof ExitError && error.exitCode !== ERROR) throw error;
      report(`Warning: cannot tell whether objects were deleted before their namespace: ${errorText(error)}`);
      return { entries: [] };
    },
  );
  const isLost = ({ key, state, isEssential, ...place }: Deletion["keys"][number]): boolean =>
    isEssential &&
    place.namespace === namespace &&
    !selected.has(fromBytes(key)) &&
    (state === "terminating" || !cluster.has(fromBytes(key)));
  const earlier = entries.filter((entry) => isOpen(entry) && !entry.isCompacted && entry.keys.some(isLost));
  for (const entry of earlier.slice(0, DELETIONS_NAMED_MAX)) {
    report(
      `Warning: this does not restore ${entry.summary}, deleted at revision ${entry.revision}. For that, run: ${revertCommand(context, entry)}`,
    );
  }
  const [newest] = earlier;
  const wasRestored = selection.objects.some(
    ({ key }) => (cluster.listed(key)?.createRevision ?? 0) > rescued.revision,
  );
  if (!newest || !rescued.isLatest || wasRestored) return undefined;
  const failure = `the namespace ${namespace} was not deleted, but objects in it were. To restore the last of them, run: ${revertCommand(context, newest)}`;
  return ({ written }) => (written.size === 0 ? failure : undefined);
}
