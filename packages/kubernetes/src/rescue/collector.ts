// After a deletion, the garbage collector works through a queue of the dependents, at 20 requests a second by default,
// and remembers which owners it found missing. An object that is restored before its turn is deleted again, although
// its owner is back. The queue is empty when the collector has deleted a new object without an owner.
//
// The collector also asks that memory whenever it sees a dependent before its owner, as it does for up to a minute after a
// kind has been defined. The memory holds the last 500 owners, so an object with more missing owners than that clears it.
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { ERROR, ExitError, toBytes } from "@etcd-ts/cli";
import { encodeObject } from "../encode.ts";
import { encrypt } from "../encryption.ts";
import { clusterPlace, keyOf } from "../keys.ts";
import type { Outcome } from "./outcome.ts";
import { OwnerIndex, type Stored } from "./stored.ts";

const POLL_MS = 100;
/** The controller manager renews its lease every 2 s, and loses it after 15 s. */
const SILENCE_MS_MAX = 6_000;
/** Enough for two requests for each dependent, if the collector runs at all. */
const WAIT_MS = 60_000;
const WAIT_PER_OBJECT_MS = 100;
const REMEMBERED_OWNERS = 500;

export const RESTART_ADVICE =
  "If restored objects disappear again, restart kube-controller-manager, which remembers their owners as deleted, and repeat this command.";

export interface Waiting {
  /** The objects of a rescue, including those that exist. */
  readonly selected: readonly Stored[];
  readonly report: (line: string) => void;
  readonly signal: AbortSignal;
  readonly sourceRevision?: number | undefined;
}

/** Returns whether a restored owner is of a kind that has been defined since the source's state, or is only now. */
function hasUnwatchedOwner(
  { cluster, puts }: Outcome,
  dependents: readonly Stored[],
  sourceRevision: number | undefined,
): boolean {
  const index = new OwnerIndex(puts.values());
  return dependents
    .flatMap((each) => index.ownersOf(each))
    .some(({ place: { prefix, resource } }) => {
      const key = keyOf(clusterPlace(prefix, "customresourcedefinitions", resource));
      return puts.has(key) || (cluster.listed(key)?.createRevision ?? 0) > (sourceRevision ?? Number.POSITIVE_INFINITY);
    });
}

/** Returns at once if nothing with an owner is restored, or if no controller manager has a lease. @throws ExitError */
export async function awaitCollector(
  outcome: Outcome,
  { selected, report, signal, sourceRevision }: Waiting,
): Promise<void> {
  const { cluster, puts } = outcome;
  const { reader, encryption } = cluster;
  const index = new OwnerIndex(puts.values());
  const stranded = selected.filter((each) => cluster.has(each.key) && index.ownersOf(each).length > 0);
  const dependents = [...puts.values()].filter((each) => !cluster.has(each.key) && each.owners.length > 0);
  const [first] = [...dependents, ...stranded];
  if (!first) return;
  const leases = { prefix: first.place.prefix, resource: "leases" };
  const managerKey = keyOf({ ...leases, namespace: "kube-system", name: "kube-controller-manager" });
  let [renewal] = await reader.read([managerKey]);
  const like = renewal && encryption.open(toBytes(managerKey), renewal);
  if (!like) return;

  const [uid, namespace] = [randomUUID(), first.place.namespace || "kube-system"];
  const name = `etcdctl-revert-${uid}`;
  const key = keyOf({ ...leases, namespace, name });
  const owners = hasUnwatchedOwner(outcome, dependents, sourceRevision) ? REMEMBERED_OWNERS + 1 : 1;
  const ownerReferences = Array.from({ length: owners }, () => ({
    apiVersion: "v1",
    kind: "ConfigMap",
    name,
    uid: randomUUID(),
  }));
  const probe = {
    apiVersion: "coordination.k8s.io/v1",
    kind: "Lease",
    metadata: { name, namespace, uid, ownerReferences },
  };
  await reader.write(key, encrypt(like.by, toBytes(key), encodeObject(probe, like.plain)));
  const startMs = performance.now();
  let renewedMs = startMs;
  let isAnnounced = false;
  try {
    for (;;) {
      await delay(POLL_MS, undefined, { signal });
      const [left, latest] = await reader.read([key, managerKey]);
      const nowMs = performance.now();
      if (latest && renewal && Buffer.compare(latest, renewal) !== 0) [renewal, renewedMs] = [latest, nowMs];
      if (!left || nowMs - renewedMs > SILENCE_MS_MAX) break;
      if (nowMs - startMs > WAIT_MS + WAIT_PER_OBJECT_MS * (dependents.length + owners)) {
        report(`Warning: the garbage collector does not respond. ${RESTART_ADVICE}`);
        break;
      }
      if (isAnnounced || nowMs - startMs <= SILENCE_MS_MAX) continue;
      isAnnounced = true;
      report("Waiting until the garbage collector has finished with the deletion; it would delete objects again.");
    }
  } finally {
    await reader.write(key, undefined);
  }
  for (const each of stranded) {
    if (!(await reader.read([each.key]))[0])
      throw new ExitError(ERROR, "Kubernetes has deleted more objects meanwhile");
  }
}
