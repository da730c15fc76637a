// Connects `revert` to the module that knows Kubernetes.
import { ERROR, ExitError, fromBytes, toBytes } from "@etcd-ts/cli";
import {
  Cluster,
  DEFAULT_PREFIX,
  isKubernetes,
  type KeyChange,
  type KeyReader,
  type ListedKey,
  parseObjectName,
  type ReviewOptions,
  readEncryptionConfig,
  readKubernetes,
  review,
} from "@etcd-ts/kubernetes";
import { deleteOp, putOp } from "@etcd-ts/client";
import { prefixRange } from "../args/keys.ts";
import { listKeys } from "../bulk/listing.ts";
import { Transactions, type WantedState } from "../changes/index.ts";
import type { Connected } from "../context.ts";
import { errorText, isDenied } from "../errors.ts";

export interface KubernetesOptions {
  /** The API server's --etcd-prefix; undefined to find it. */
  readonly prefix: string | undefined;
  readonly excluded: ReviewOptions["excluded"];
  readonly encryptionConfig: string;
  readonly encryption: Cluster["encryption"];
  readonly report: ReviewOptions["report"];
}

/** Checks the values of the flags, and reads the encryption configuration. @throws ExitError */
export async function kubernetesOptions(given: {
  readonly prefix: string | undefined;
  readonly excluded: readonly string[];
  readonly encryptionConfig: string;
  readonly report: ReviewOptions["report"];
}): Promise<KubernetesOptions> {
  return {
    ...given,
    // The API server also accepts a prefix without the first slash, or with a last one.
    prefix: given.prefix === undefined ? undefined : `/${given.prefix}`.replace(/\/+/g, "/").replace(/\/$/, ""),
    excluded: given.excluded.map((text) => parseObjectName(text, { flag: "exclude", needsName: false })),
    encryption: await readEncryptionConfig(given.encryptionConfig),
  };
}

/** @param revision 0 for the latest */
export function keyReader(connected: Connected, revision = 0): KeyReader {
  const transactions = new Transactions(connected);
  return {
    async list(prefix) {
      const keys: ListedKey[] = [];
      for await (const { kvs } of listKeys(connected, prefixRange(toBytes(prefix)), revision)) {
        for (const { key, createRevision, modRevision } of kvs) {
          keys.push({ key: fromBytes(key), createRevision, modRevision });
        }
      }
      return keys;
    },
    read: async (keys) => (await transactions.read(keys.map(toBytes), revision)).map((kv) => kv?.value),
    async write(key, value) {
      await transactions.send({ success: [value ? putOp(toBytes(key), value) : deleteOp(toBytes(key))] });
    },
  };
}

/** Lists the cluster's keys. A user who may not list all of them gets those under the default prefix. */
export async function readCluster(connected: Connected, { prefix, encryption }: KubernetesOptions): Promise<Cluster> {
  const read = (each: string | undefined): Promise<Cluster> =>
    Cluster.read(keyReader(connected), encryption, each).catch((error: unknown) => {
      if (!isDenied(error)) throw error;
      if (each === undefined) return read(DEFAULT_PREFIX);
      const need = `objects of Kubernetes are checked against all keys under ${each}/ (see --etcd-prefix)`;
      throw new ExitError(ERROR, `${need}: ${errorText(error)}`, { cause: error });
    });
  return await read(prefix);
}

/** Adds the checks and the order of writing, which apply if the changes turn out to be objects of Kubernetes. */
export function withChecks(connected: Connected, wanted: WantedState, options: KubernetesOptions): WantedState {
  const { encryption, excluded, report } = options;
  const hasObject = (changes: Iterable<KeyChange>): boolean => {
    for (const { key, value } of changes)
      if (value && isKubernetes({ key, value }) && readKubernetes(value)) return true;
    return false;
  };
  return {
    ...wanted,
    contentOf: encryption.file === undefined ? undefined : (key, value) => encryption.opened(key, value),
    async arrange(changes) {
      if (excluded.length === 0 && !hasObject(changes())) return undefined;
      return await review(changes(), { cluster: await readCluster(connected, options), excluded, report });
    },
  };
}
