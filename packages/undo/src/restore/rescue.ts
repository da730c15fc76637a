// `revert --namespace` and `revert --object`: brings back what is missing of a namespace or an object of Kubernetes.
import { ERROR, ExitError, fromBytes, toBytes } from "@etcd-ts/cli";
import { findTarget, holdsOthers, keyOf, type parseObjectName, placeText, scopeOf, select } from "@etcd-ts/kubernetes";
import { errorText, prefixSpan, type Source } from "@etcd-ts/sources";
import type { HeldState } from "../changes/wanted.ts";
import type { Connection } from "../connection.ts";
import { type Deletion, isOpen } from "../losses/entry.ts";
import { findDeletions } from "../losses/find.ts";
import { readCluster } from "./kubernetes.ts";
import { type Rescued, rescuedKeys } from "./rescued-keys.ts";
import { type Objects, type RestoreOptions, restoredState, terminatingError, warnOfVolumes } from "./restore.ts";

interface RescueOptions extends RestoreOptions {
  /** Empty for an object of the whole cluster. */
  readonly namespace: string;
  /** Undefined for the whole namespace. */
  readonly object: ReturnType<typeof parseObjectName> | undefined;
  /** 0 for the one at which the source was opened; undefined for the one before the deletion. */
  readonly revision: number | undefined;
}

/** A namespace may have been emptied up to this many revisions before its own deletion. */
const EMPTIED_REVISIONS_MAX = 2_000;
const DELETIONS_NAMED_MAX = 5;

/** @throws ExitError */
export function missingObjects(connection: Connection, options: RescueOptions): Promise<HeldState> {
  const { namespace, object, openSource, encryption, report } = options;
  return restoredState(connection, options, async (spool) => {
    const cluster = await readCluster(connection, options);
    const { prefix } = cluster;
    await warnOfVolumes(cluster, prefix, namespace === "" ? undefined : new Set([namespace]), report);
    const target = await findTarget(cluster, namespace, object);
    const { place } = target;
    if (target.isTerminating && (holdsOthers(place) || !options.replaced?.length))
      throw await terminatingError(cluster, place, options);
    const scope = prefixSpan(toBytes(`${prefix}/`));
    await using source = await (openSource?.() ?? options.openHistory(scope));
    const rescued = await rescuedKeys(source, { target, encryption, given: options.revision, spool, report });
    const selection = select(cluster, place, rescued.keys);
    const selected = new Set(selection.objects.map(({ key }) => key));
    const objects = {
      cluster,
      prefix,
      selection,
      namespace: scopeOf(place),
      sourceRevision: rescued.revision,
    };
    const isSearched = options.revision === undefined;
    // Without a revision, --replace has nothing to put in the place of an object that was only overwritten.
    const isUnchanged = isSearched && rescued.isLatest && !openSource && Boolean(options.replaced?.length);
    const advice = `find the revision of its earlier value with etcdctl history ${keyOf(place)}, and add --rev`;
    const overwritten = isUnchanged && object ? `${placeText(place)} was not deleted: ${advice}` : undefined;
    const failureAfter =
      isSearched && !object
        ? await noteEarlierDeletions(source, { objects, rescued, selected }, options)
        : () => overwritten;
    return {
      keys: rescued.keys.filter(({ key }) => selected.has(fromBytes(key))),
      objects: { ...objects, ...(failureAfter && { failureAfter }) },
      cutAtRevision: rescued.isCut ? rescued.revision : undefined,
    };
  });
}

/** Names the deletions of a namespace's objects that its restore point is too late for, as after `helm uninstall`. */
async function noteEarlierDeletions(
  source: Source,
  {
    objects,
    rescued,
    selected,
  }: { readonly objects: Objects; readonly rescued: Rescued; readonly selected: ReadonlySet<string> },
  { encryption, report, commandOf }: RescueOptions,
): Promise<Objects["failureAfter"]> {
  const { cluster, prefix, namespace, selection } = objects;
  const span = prefixSpan(toBytes(`${prefix}/`));
  const from = rescued.isLatest ? undefined : rescued.revision - EMPTIED_REVISIONS_MAX;
  // The keys have been read, so a damaged part of a backup must not stop their rescue.
  const { entries } = await findDeletions(source, {
    span,
    encryption,
    etcdPrefix: prefix,
    from,
    omitsGaps: true,
  }).catch((error: unknown) => {
    if (error instanceof ExitError && error.exitCode !== ERROR) throw error;
    report(`Warning: cannot tell whether objects were deleted before their namespace: ${errorText(error)}`);
    return { entries: [] };
  });
  const isLost = ({ key, state, isEssential, ...place }: Deletion["keys"][number]): boolean =>
    isEssential &&
    place.namespace === namespace &&
    !selected.has(fromBytes(key)) &&
    (state === "terminating" || !cluster.has(fromBytes(key)));
  const earlier = entries.filter((entry) => isOpen(entry) && entry.keys.some(isLost));
  for (const entry of earlier.slice(0, DELETIONS_NAMED_MAX)) {
    report(
      `Warning: this does not restore ${entry.summary}, deleted at revision ${entry.revision}. For that, run: ${commandOf([entry])}`,
    );
  }
  const [newest] = earlier;
  const wasRestored = selection.objects.some(
    ({ key }) => (cluster.listed(key)?.createRevision ?? 0) > rescued.revision,
  );
  if (!newest || !rescued.isLatest || wasRestored) return undefined;
  const failure = `the namespace ${namespace} was not deleted, but objects in it were. To restore the last of them, run: ${commandOf([newest])}`;
  return ({ written }) => (written.size === 0 ? failure : undefined);
}
