// Connects the undo to the module that knows Kubernetes.
import { ERROR, ExitError, fromBytes, toBytes } from "@etcd-ts/cli";
import {
  type Arrangement,
  Cluster,
  DEFAULT_PREFIX,
  findPrefixOf,
  isApiServerValue,
  type KeyReader,
  type ListedKey,
  type ReviewOptions,
  readKubernetes,
  review,
} from "@etcd-ts/kubernetes";
import { deleteOp, putOp } from "@etcd-ts/client";
import { eachKey, errorText, isDenied, prefixSpan } from "@etcd-ts/sources";
import { Transactions } from "../changes/transactions.ts";
import type { PlannedChange, WantedState } from "../changes/wanted.ts";
import type { Connection } from "../connection.ts";

export interface KubernetesOptions {
  /** The API server's --etcd-prefix; undefined to find it. */
  readonly prefix: string | undefined;
  readonly excluded: ReviewOptions["excluded"];
  readonly encryption: Cluster["encryption"];
  readonly report: ReviewOptions["report"];
}

function keyReader(connection: Connection): KeyReader {
  const transactions = new Transactions(connection);
  return {
    async list(prefix) {
      const keys: ListedKey[] = [];
      const listed = eachKey(connection.keys, prefixSpan(toBytes(prefix)), { revision: 0, keysOnly: true });
      for await (const { key, createRevision, modRevision } of listed) {
        keys.push({ key: fromBytes(key), createRevision, modRevision });
      }
      return keys;
    },
    read: async (keys) => (await transactions.read(keys.map(toBytes), 0)).map((kv) => kv?.value),
    readAt: async (keys, revision) =>
      (await transactions.readUnlessCompacted(keys.map(toBytes), revision))?.map((kv) => kv?.value),
    async write(key, value) {
      connection.requireWritable?.(toBytes(key));
      await transactions.send({ success: [value ? putOp(toBytes(key), value) : deleteOp(toBytes(key))] });
    },
  };
}

/** The user may not read the keys that the checks need. */
export class CannotCheckError extends ExitError {}

/**
 * Lists the cluster's keys. A user who may not list all of them gets those of one control plane.
 * @param sample a key of that control plane; without it, the default prefix is used
 */
export async function readCluster(
  connection: Connection,
  { prefix, encryption }: KubernetesOptions,
  sample?: string,
): Promise<Cluster> {
  const reader = keyReader(connection);
  const read = (each: string | undefined): Promise<Cluster> =>
    Cluster.read(reader, encryption, each).catch(async (error: unknown) => {
      if (!isDenied(error)) throw error;
      if (each === undefined) return read((sample && (await findPrefixOf(reader, sample, isDenied))) ?? DEFAULT_PREFIX);
      const need = `Kubernetes objects are checked against all keys under ${each}/ (see --etcd-prefix)`;
      throw new CannotCheckError(ERROR, `${need}: ${errorText(error)}`, { cause: error });
    });
  return await read(prefix);
}

type CheckOptions = KubernetesOptions & Pick<ReviewOptions, "readSource" | "sourceRevision" | "delayAdvice">;

function firstKey(changes: Iterable<PlannedChange>, matches: (change: PlannedChange) => boolean): string | undefined {
  for (const change of changes) if (matches(change)) return fromBytes(change.key);
  return undefined;
}

const changesObject = ({ value, isKubernetes }: PlannedChange): boolean =>
  isKubernetes && (!value || (isApiServerValue(value) && Boolean(readKubernetes(value))));

const deletesClaim = ({ key, value }: PlannedChange): boolean =>
  !value && fromBytes(key).includes("/persistentvolumeclaims/");

/** Returns the order of writing; undefined unless the changes are Kubernetes objects. @throws ExitError to refuse them */
export async function checkChanges(
  connection: Connection,
  changes: () => Iterable<PlannedChange>,
  options: CheckOptions,
): Promise<Arrangement | undefined> {
  const { encryption, excluded, report } = options;
  const sample = firstKey(changes(), changesObject);
  if (excluded.length === 0 && sample === undefined) return undefined;
  try {
    return await review(changes(), { ...options, cluster: await readCluster(connection, options, sample) });
  } catch (error) {
    // --exclude and --encryption-config decide what is written, so they cannot be skipped with the checks.
    if (!(error instanceof CannotCheckError) || excluded.length > 0 || encryption.file !== undefined) throw error;
    if (firstKey(changes(), deletesClaim) !== undefined) throw error;
    report(
      "Warning: the Kubernetes objects are written without checks, because this user may not read all keys under " +
        "the API server's prefix (see --etcd-prefix)",
    );
    return undefined;
  }
}

/** Adds {@link checkChanges} to a wanted state. */
export function withChecks(connection: Connection, wanted: WantedState, options: CheckOptions): WantedState {
  const { encryption } = options;
  return {
    ...wanted,
    contentOf: encryption.file === undefined ? undefined : (key, value) => encryption.opened(key, value),
    arrange: (changes) => checkChanges(connection, changes, options),
  };
}
