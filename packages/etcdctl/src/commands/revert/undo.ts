// Takes a rescue back. A rescue only creates keys, so its own are those in its namespace that were created at certain
// revisions. That needs neither history nor a file, and holds although controllers update the objects at once.
import { badArgs, shellCommand, toBytes } from "@etcd-ts/cli";
import { type Cluster, DEFAULT_PREFIX, prefixesOf, scopeOf, type Target } from "@etcd-ts/kubernetes";
import { type ChangeOptions, connectForChanges, GROUP_KEYS, makeChanges } from "../../changes/index.ts";
import type { CommandContext, Connected } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { type KubernetesOptions, readCluster } from "./kubernetes.ts";

type Revisions = [first: number, last: number];

/** Returns the keys of a namespace, or all, in the order of their creation. */
const createdIn = (cluster: Cluster, namespace: string) =>
  [...cluster.keys]
    .filter(({ place }) => prefixesOf(cluster.prefix).includes(place.prefix))
    .filter(({ place }) => place.resource !== "events" && [scopeOf(place), ""].includes(namespace))
    .sort((a, b) => a.createRevision - b.createRevision);

/** Returns the line with the command that deletes those of `keys` that were created after a revision. */
export async function rescueUndoText(
  context: CommandContext,
  connected: Connected,
  run: KubernetesOptions & { readonly target: Target; readonly before: number; readonly keys: ReadonlySet<string> },
): Promise<string> {
  const { prefix } = run.target.place;
  const namespace = scopeOf(run.target.place);
  const ranges: Revisions[] = [];
  let open: Revisions | undefined;
  for (const { key, createRevision } of createdIn(await readCluster(connected, run), namespace)) {
    if (createRevision <= run.before || !run.keys.has(key)) open = undefined;
    else if (open) open[1] = createRevision;
    else {
      open = [createRevision, createRevision];
      ranges.push(open);
    }
  }
  if (ranges.length === 0) return "";
  const command = shellCommand([
    ...[...programWords(context), "revert"],
    ...(namespace === "" ? [] : [`--namespace=${namespace}`]),
    ...(prefix === DEFAULT_PREFIX ? [] : [`--etcd-prefix=${prefix}`]),
    `--undo=${ranges.map((range) => range.join("-")).join(",")}`,
  ]);
  return `To undo, delete the restored objects: ${command}\n`;
}

export async function undoRescue(
  context: CommandContext,
  options: KubernetesOptions & {
    readonly namespace: string;
    readonly revisions: string;
    readonly changes: ChangeOptions;
  },
): Promise<void> {
  const { namespace, revisions } = options;
  if (!/^\d+-\d+(,\d+-\d+)*$/.test(revisions)) throw badArgs("--undo takes revisions as revert prints them: 120-158");
  const ranges = revisions.split(",").map((range) => range.split("-").map(Number) as Revisions);
  await using connected = await connectForChanges(context, options.changes);
  const cluster = await readCluster(connected, options);
  // In reverse order, no controller makes a substitute.
  const keys = createdIn(cluster, namespace)
    .filter(({ createRevision }) => ranges.some(([first, last]) => first <= createRevision && createRevision <= last))
    .reverse()
    .map(({ key }) => ({ key: toBytes(key), state: undefined }));
  await makeChanges(
    context,
    connected,
    {
      id: `undo ${cluster.prefix} ${namespace} ${revisions}`,
      readableKey: toBytes(`${cluster.prefix}/`),
      ignoresUpdates: true,
      *groups() {
        for (let at = 0; at < keys.length; at += GROUP_KEYS) yield keys.slice(at, at + GROUP_KEYS);
      },
      undoText: async () => "To bring the objects back, run the first command again.\n",
    },
    options.changes,
  );
}
