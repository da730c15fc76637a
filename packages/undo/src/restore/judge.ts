// Reads back what a rescue has written.
import { fromBytes, keyText, mapBounded } from "@etcd-ts/cli";
import type { Judged } from "@etcd-ts/kubernetes";
import { Transactions } from "../changes/transactions.ts";
import { inGroups, type Judging, type Verdict, type WantedKey } from "../changes/wanted.ts";
import type { Connection } from "../connection.ts";
import { KEY_CALLS_MAX } from "../limits.ts";

/** Keys whose leases have ended may stay away, unless they are all that was asked for. */
export function keysVerdict(keys: readonly Judged[]): Verdict {
  const hasAllEnded = keys.every(({ result, isFulfilled }) => result === "missing" && isFulfilled);
  const advice = "to restore them as keys that never expire, add --ended-leases=detach";
  return { keys, problem: hasAllEnded ? `no key is back, because their leases have ended: ${advice}` : undefined };
}

/** Judges the keys of any application by their values. */
export async function judgeKeys(connection: Connection, keys: readonly WantedKey[], run: Judging): Promise<Judged[]> {
  const transactions = new Transactions(connection);
  const judged: Judged[] = [];
  for await (const group of inGroups(keys)) {
    const stored = await transactions.read(
      group.map(({ key }) => key),
      0,
    );
    const verdicts = await mapBounded(
      [...group.entries()],
      KEY_CALLS_MAX,
      async ([i, { key, state }]): Promise<Judged> => {
        const [name, now] = [fromBytes(key), stored[i]];
        const isOld = (kv: typeof now): boolean =>
          kv !== undefined && state !== undefined && Buffer.compare(kv.value, state.value) === 0;
        // What has happened to a key since an earlier rescue is not this one's concern.
        const wasOld = async (): Promise<boolean> =>
          now !== undefined &&
          now.version > 1 &&
          isOld((await transactions.readUnlessCompacted([key], now.createRevision))?.[0]);
        const isWritten = run.written.has(name);
        const isBack = (run.isDryRun && isWritten) || isOld(now) || (await wasOld());
        const result = isBack ? (isWritten ? "restored" : "present") : now ? "replaced" : "missing";
        // The owner of a key with a lease puts it again, or has let it expire.
        const isFulfilled = isBack || (state?.lease !== 0n && !isWritten);
        return {
          key: name,
          title: keyText(key),
          name,
          result,
          isFulfilled,
          isPrecious: false,
          isTerminating: false,
          hasOwner: false,
        };
      },
    );
    judged.push(...verdicts);
  }
  return judged;
}
