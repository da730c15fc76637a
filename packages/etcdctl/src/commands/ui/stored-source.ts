// A snapshot or a backup as the source of the page.
import { timeText } from "@etcd-ts/backup";
import { type KeySpan, onlyKey, type Source, sourceName } from "@etcd-ts/sources";
import { setTimeout as delay } from "node:timers/promises";
import { type ClusterKeys, spansText } from "../../sources/cluster-keys.ts";
import type { Polled, Shown } from "./source.ts";
import { Timeline } from "./timeline.ts";

const RECENT_REVISIONS = 200_000;
/** A poll waits this long for the cluster, so that a backup can be browsed while the cluster is down. */
const CLUSTER_WAIT_MS = 1_000;

interface StoredOptions {
  readonly location: string;
  readonly root: KeySpan;
  readonly separator: Uint8Array;
  readonly cluster: (signal: AbortSignal) => Promise<ClusterKeys>;
  readonly explain: (error: unknown) => Promise<string>;
  readonly stop: AbortSignal;
}

/** Says what the repository has, or lacks, beside the part that the page shows. */
async function noticesOf(source: Source): Promise<string[]> {
  const { gaps = [], chain } = source.about;
  const notices = gaps.map((gap) => `Warning: ${gap}.`);
  const earlier = await source.earlier?.();
  if (!earlier) return notices;
  const { last } = await earlier.revisions();
  const cause =
    earlier.about.chain === chain
      ? "The backup has a gap"
      : "The cluster was wiped, restored or replaced, or the backup was interrupted";
  const end = `revision ${last} of chain ${earlier.about.chain}, at ${timeText(earlier.about.untilMs ?? 0)}`;
  const flags = `--chain=${earlier.about.chain} --rev=${last}`;
  return [...notices, `${cause} after ${end}. To see the keys from before that, start etcdctl ui with ${flags}.`];
}

/** Takes over the disposal of the source. */
export async function showStored(source: Source & AsyncDisposable, options: StoredOptions): Promise<Shown> {
  const revision = Math.max((await source.revisions()).last, 1);
  let probed = options.root;
  let limits: string | undefined;
  const probe = async (): Promise<NonNullable<Polled["cluster"]>> => {
    try {
      const keys = await options.cluster(options.stop);
      const read = await keys.read({ ...probed, revision: 0, limit: 1, keysOnly: true });
      // One key spares the cluster the counting.
      if (!keys.readable) probed = onlyKey(options.root.key);
      limits =
        keys.readable &&
        `In the cluster, this user may read only ${spansText(keys.readable)}. Other keys are not compared.`;
      const { clusterId } = source.about;
      const isOther =
        clusterId !== undefined && BigInt(`0x${clusterId}`) !== BigInt.asUintN(64, keys.header?.clusterId ?? 0n);
      return { revision: read.revision, isOther };
    } catch (error) {
      return { problem: await options.explain(error) };
    }
  };
  let probing: Promise<void> | undefined;
  let cluster: Polled["cluster"];
  return {
    title: sourceName(options.location),
    notices: await noticesOf(source),
    source,
    timeline: new Timeline(options.separator, revision),
    recentRevisions: async () => RECENT_REVISIONS,
    keys: (signal) => ({
      ...source,
      async read(request) {
        signal.throwIfAborted();
        return await source.read(request);
      },
    }),
    async poll({ cursor: seen, withCluster }) {
      if (!withCluster) return { revision, cursor: 0, changed: [] };
      probing ??= probe().then((found) => {
        [cluster, probing] = [found, undefined];
      });
      await Promise.race([probing, delay(CLUSTER_WAIT_MS, undefined, { ref: false })]);
      const cursor = cluster?.revision ?? 0;
      return { revision, cursor, changed: cursor === seen ? [] : undefined, cluster, limits };
    },
    [Symbol.asyncDispose]: () => source[Symbol.asyncDispose](),
  };
}
