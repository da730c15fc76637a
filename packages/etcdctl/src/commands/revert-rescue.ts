// `revert --namespace` and `revert --object`: brings back what is missing of a namespace or an object of Kubernetes.
import { createHash } from "node:crypto";
import { ERROR, ExitError, fromBytes, RESCUE_VARIABLE, toBytes } from "@etcd-ts/cli";
import {
  findMoment,
  findTarget,
  type History,
  inScopeOf,
  keyOf,
  notFoundError,
  parseObjectName,
  prefixesOf,
  type RescueRequest,
  review,
  select,
  type Target,
} from "@etcd-ts/kubernetes";
import { EventType } from "@etcd-ts/client/wire";
import { currentHeader } from "../bulk/listing.ts";
import { checkChangeFlags, GROUP_KEYS, makeChanges, Transactions, type WantedKey } from "../changes/index.ts";
import { type CommandContext, type Connected, type CtlClient, connectForBulk } from "../context.ts";
import { kindOf, withConsequence } from "../errors.ts";
import { explainedFailure } from "../failure/outage.ts";
import { statesOf } from "./history.ts";
import { type KubernetesOptions, keyReader, readCluster } from "./revert-kubernetes.ts";
import { exportedKeys } from "./revert-source.ts";
import { rescueUndoText } from "./revert-undo.ts";

export interface RescueOptions extends KubernetesOptions {
  /** Empty for an object of the whole cluster. */
  readonly namespace: string;
  /** KIND/NAME; undefined for the whole namespace. */
  readonly object: string | undefined;
  /** A snapshot or repository; undefined for the cluster's own history. */
  readonly source: string | undefined;
  readonly revision: number | undefined;
}

const HISTORY_NAME = "the cluster's history";

export async function rescue(context: CommandContext, options: RescueOptions): Promise<void> {
  const { namespace, source, encryption, excluded, report } = options;
  const object =
    options.object === undefined ? undefined : parseObjectName(options.object, { flag: "object", needsName: true });
  // A deletion is found with a watch.
  await using connected = (await connectForBulk({ ...context, connect: context.connectFully })) as Connected<CtlClient>;
  checkChangeFlags(context, connected);
  const prepare = async () => {
    const first = await readCluster(connected, options);
    const target = await findTarget(first, namespace, object);
    const keys = await (source === undefined
      ? fromHistory(context, connected, target, options)
      : fromSource(context, target, options));
    return { target, keys, selection: select(first, target, keys) };
  };
  const { target, keys, selection } = await prepare().catch(async (error: unknown) => {
    // etcdutl has printed its own error.
    if (error instanceof ExitError && error.isReported) throw error;
    throw withConsequence(await explainedFailure(connected, error), "nothing was changed");
  });
  const selected = new Set(selection.objects.map(({ key }) => key));
  const wanted = keys.filter(({ key }) => selected.has(fromBytes(key)));
  const hash = wanted.reduce((sum, { key, state }) => sum.update(key).update(state?.value ?? ""), createHash("sha256"));
  const found = { ...options, prefix: target.place.prefix };
  await makeChanges(
    context,
    connected,
    {
      id: `rescue ${hash.digest("hex")}`,
      readableKey: toBytes(keyOf(target.place)),
      keepsExisting: true,
      contentOf: (key, value) => encryption.opened(key, value),
      *groups() {
        for (let at = 0; at < wanted.length; at += GROUP_KEYS) yield wanted.slice(at, at + GROUP_KEYS);
      },
      // Reading the source may have taken minutes.
      arrange: async (changes) =>
        review(changes(), { cluster: await readCluster(connected, found), excluded, report, selection }),
      undoText: (before) => rescueUndoText(context, connected, { ...found, target, before, keys: selected }),
    },
    { mayAsk: source !== "-" },
  );
}

async function fromSource(
  context: CommandContext,
  target: Target,
  { encryptionConfig }: RescueOptions,
): Promise<WantedKey[]> {
  const request: RescueRequest = { target, encryptionConfig };
  using keys = await exportedKeys(context, keyOf(target.place), { [RESCUE_VARIABLE]: JSON.stringify(request) });
  return [...keys.groups()].flat();
}

async function fromHistory(
  context: CommandContext,
  connected: Connected<CtlClient>,
  target: Target,
  { encryption, revision: given }: RescueOptions,
): Promise<WantedKey[]> {
  const { client, timeoutMs } = connected;
  const own = toBytes(keyOf(target.place));
  const transactions = new Transactions(connected);
  const history: History = {
    name: HISTORY_NAME,
    revision: (await currentHeader(context, connected, own)).revision,
    async *writesOf(key) {
      for await (const { type, kv } of statesOf(client, toBytes(key), { timeoutMs, isWhole: true })) {
        yield { revision: kv?.modRevision ?? 0, value: type === EventType.Delete ? undefined : kv?.value };
      }
    },
    has: async (revision) => (await transactions.readUnlessCompacted([own], revision)) !== undefined,
  };
  const { revision, text } = await findMoment(history, target, { encryption, given });
  try {
    if (!(await transactions.read([own], revision))[0]) throw notFoundError(target, history, revision);
    context.io.err.write(`${text}\n`);
    const lists = prefixesOf(target.place.prefix).map((prefix) => keyReader(connected, revision).list(`${prefix}/`));
    const names = (await Promise.all(lists)).flat().map(({ key }) => key);
    const keys = names.filter(inScopeOf(target.place)).map(toBytes);
    const wanted: WantedKey[] = [];
    for (let at = 0; at < keys.length; at += GROUP_KEYS) {
      const part = keys.slice(at, at + GROUP_KEYS);
      const states = await transactions.read(part, revision);
      wanted.push(...part.map((key, i) => ({ key, state: states[i] })));
    }
    return wanted;
  } catch (error) {
    if (kindOf(error) !== "Compacted") throw error;
    throw new ExitError(ERROR, `revision ${revision} has been compacted: use --from with a backup or snapshot`);
  }
}
