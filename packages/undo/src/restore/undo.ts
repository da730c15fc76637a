// Takes a rescue back. A rescue creates keys, so its own are those in its namespace that were created at certain
// revisions. That needs neither history nor a file, and holds although controllers update the objects at once. But any
// cluster has keys that were created at those revisions. So the command carries a digest of the restored objects; where
// that is missing or no longer fits, the objects' own times must show that they were restored.
import { createHash } from "node:crypto";
import { badArgs, ERROR, ExitError, keyCountText, shellCommand, terminalText, toBytes } from "@etcd-ts/cli";
import {
  type Cluster,
  DEFAULT_PREFIX,
  notRestored,
  type PlacedKey,
  prefixesOf,
  review,
  scopeOf,
} from "@etcd-ts/kubernetes";
import type { Revisions } from "../changes/own-writes.ts";
import { inGroups, type WantedState } from "../changes/wanted.ts";
import type { Connection } from "../connection.ts";
import { type KubernetesOptions, readCluster } from "./kubernetes.ts";

/** Returns the keys of a namespace, or all, in the order of their creation. */
const createdIn = (cluster: Cluster, namespace: string) =>
  [...cluster.keys]
    .filter(({ place }) => prefixesOf(cluster.prefix).includes(place.prefix))
    .filter(({ place }) => place.resource !== "events" && [scopeOf(place), ""].includes(namespace))
    .sort((a, b) => a.createRevision - b.createRevision);

async function digestOf(cluster: Cluster, keys: readonly PlacedKey[]): Promise<string> {
  const hash = createHash("sha256");
  // The digest must be the same with and without --encryption-config.
  for (const { key, uid, label } of await cluster.objects(keys.map(({ key }) => key))) {
    hash.update(`${key} ${cluster.listed(key)?.createRevision} ${label === "identity" ? uid : ""}\n`);
  }
  return hash.digest("hex").slice(0, 8);
}

interface Rescue extends KubernetesOptions {
  readonly prefix: string;
  readonly program: readonly string[];
  /** Empty for the whole cluster. */
  readonly namespace: string;
  /** The revision before the rescue. */
  readonly before: number;
  readonly keys: ReadonlySet<string>;
  readonly replaced: ReadonlySet<string>;
}

/** Returns the line with the command that deletes those of `keys` that were created after a revision. */
export async function rescueUndoText(connection: Connection, run: Rescue): Promise<string> {
  const { prefix, namespace, before } = run;
  const cluster = await readCluster(connection, run);
  const ranges: Revisions[] = [];
  const created: PlacedKey[] = [];
  let open: Revisions | undefined;
  for (const each of createdIn(cluster, namespace)) {
    if (each.createRevision <= before || !run.keys.has(each.key)) {
      open = undefined;
      continue;
    }
    created.push(each);
    if (open) open[1] = each.createRevision;
    else {
      open = [each.createRevision, each.createRevision];
      ranges.push(open);
    }
  }
  const replaced =
    run.replaced.size > 0
      ? `No undo covers --replace. To get back an object that it has overwritten, run revert KEY --rev=${before}.\n`
      : "";
  if (ranges.length === 0) return replaced;
  const command = shellCommand([
    ...[...run.program, "revert"],
    ...(namespace === "" ? [] : [`--namespace=${namespace}`]),
    ...(prefix === DEFAULT_PREFIX ? [] : [`--etcd-prefix=${prefix}`]),
    `--undo=${ranges.map((range) => range.join("-")).join(",")}:${await digestOf(cluster, created)}`,
  ]);
  return `To undo, delete the restored objects: ${command}\n${replaced}`;
}

/** @throws ExitError unless a rescue has written all of the keys */
async function requireRestored(
  cluster: Cluster,
  keys: readonly PlacedKey[],
  digest: string | undefined,
): Promise<void> {
  if (digest === (await digestOf(cluster, keys))) return;
  const others = await notRestored(cluster, keys);
  if (!others[0]) return;
  const what = `${keyCountText(others.length)} of those revisions, such as ${terminalText(others[0].key)}`;
  const cure = "use the command that the rescue printed for this cluster, or delete the objects with kubectl";
  throw new ExitError(ERROR, `nothing shows that a rescue has written ${what}: ${cure}`);
}

/** Names what Kubernetes is going to delete in consequence. */
async function warnOfConsequences(
  cluster: Cluster,
  keys: readonly PlacedKey[],
  report: KubernetesOptions["report"],
): Promise<void> {
  const deleted = new Set(keys.map(({ key }) => key));
  const uids = new Set((await cluster.objects([...deleted])).map(({ uid }) => uid));
  const namespaces = new Set(keys.map(({ place }) => place.namespace).filter(Boolean));
  const neighbours = [...cluster.keys].filter(
    ({ key, place }) => namespaces.has(place.namespace) && place.resource !== "events" && !deleted.has(key),
  );
  const owned = (await cluster.objects(neighbours.map(({ key }) => key))).filter(({ owners }) =>
    owners.some(({ uid }) => uids.has(String(uid))),
  );
  if (!owned[0]) return;
  report(
    `Warning: Kubernetes then also deletes what these objects own: ${keyCountText(owned.length)}, such as ${terminalText(owned[0].key)}`,
  );
}

interface RescueRecord {
  readonly ranges: readonly Revisions[];
  readonly digest: string | undefined;
}

/** Reads the value of --undo. @throws ExitError */
export function parseRescueRecord(text: string): RescueRecord {
  const [, revisions, digest] = /^(\d+-\d+(?:,\d+-\d+)*)(?::([\da-f]{8}))?$/.exec(text) ?? [];
  if (revisions === undefined) throw badArgs("--undo takes revisions as revert prints them: 120-158");
  return { ranges: revisions.split(",").map((range) => range.split("-").map(Number) as Revisions), digest };
}

/** Returns the state without the objects of a rescue. @throws ExitError */
export async function withoutRescue(
  connection: Connection,
  options: KubernetesOptions & RescueRecord & { readonly namespace: string },
): Promise<WantedState> {
  const { namespace, ranges, digest } = options;
  const cluster = await readCluster(connection, options);
  const created = createdIn(cluster, namespace).filter(({ createRevision }) =>
    ranges.some(([first, last]) => first <= createRevision && createRevision <= last),
  );
  await requireRestored(cluster, created, digest);
  const deletions = created.map(({ key }) => ({ key: toBytes(key), value: undefined }));
  await review(deletions, { cluster, excluded: [], report: options.report });
  await warnOfConsequences(cluster, created, options.report);
  // In reverse order, no controller makes a substitute.
  const keys = created.toReversed().map(({ key }) => ({ key: toBytes(key), state: undefined }));
  return {
    id: `undo ${cluster.prefix} ${namespace} ${ranges.map((range) => range.join("-")).join(",")}`,
    readableKey: toBytes(`${cluster.prefix}/`),
    ignoresUpdates: true,
    isOrdered: true,
    groups: () => inGroups(keys),
    undoText: async () => "To bring the objects back, run the first command again.\n",
  };
}
