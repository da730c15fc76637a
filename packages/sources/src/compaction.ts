// Finds out how far the cluster is compacted. etcd reports that only with a hash, which reads the whole database, and to
// a watch, which may read all history. But it refuses a read below the compaction, and a read of one key is cheap.
import type { CallOptions, Client } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { CompactedError } from "./source.ts";

const READ_ATTEMPTS = 3;

/**
 * Repeats a read of the latest revision if a compaction overtakes it. `read` must print nothing before it has succeeded.
 * @param revision the user's; 0 for the latest
 */
export async function restartIfCompacted<T>(revision: number, read: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await read();
    } catch (error) {
      if (!(error instanceof CompactedError) || revision > 0) throw error;
      if (attempt < READ_ATTEMPTS) continue;
      const text = `a compaction has interrupted the read ${attempt} times; select fewer keys, or use --from with a snapshot`;
      throw new CompactedError(text, { cause: error });
    }
  }
}

interface Bounds {
  readonly known: number | undefined;
  readonly latest: number;
  /** Any key that the user may read. */
  readonly key?: Uint8Array;
}

/**
 * Returns the revision of the newest compaction, but at most `latest`; `known` if there is no later one. Takes one read
 * if nothing has changed. A member that lags can only make the result too low.
 */
export async function findCompaction(
  client: Pick<Client, "call">,
  { known, latest, key = Uint8Array.of(0) }: Bounds,
  options: CallOptions,
): Promise<number | undefined> {
  const isCompacted = async (revision: number): Promise<boolean> => {
    try {
      await client.call(KV.methods.range, { key, revision, serializable: true, countOnly: true }, options);
      return false;
    } catch (error) {
      const { kind } = error as { readonly kind?: string };
      if (kind === "Compacted" || kind === "FutureRevision") return kind === "Compacted";
      throw error;
    }
  };
  let [gone, kept] = [known ?? 1, latest];
  if (gone >= kept || !(await isCompacted(gone))) return known;
  while (gone + 1 < kept) {
    const middle = Math.floor((gone + kept) / 2);
    if (await isCompacted(middle)) gone = middle;
    else kept = middle;
  }
  return kept;
}
