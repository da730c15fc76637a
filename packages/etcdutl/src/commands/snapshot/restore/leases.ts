// What a restore says about keys with short leases. Old leader keys and locks are among them, and their former holders
// would act without an election.
import { keyCountText, keyText, type Report, sentence, warning } from "@etcd-ts/cli";
import { readFact, type SnapshotFacts } from "@etcd-ts/server/storage";
import { SHORT_LEASE_SECONDS_MAX } from "@etcd-ts/formats/host";
import type { Restore } from "./source.ts";

/** A key with such a name makes the best example. */
const TELLING_NAME = /leader|lock|elect/i;
const SHORT = `at most ${SHORT_LEASE_SECONDS_MAX / 60} minutes`;
const MANUAL = 'See "Leader keys and locks" in docs/operating/restore-cluster.md of etcd-ts.';

export interface LeasedKeys {
  readonly count: number;
  /** The number of those that the restore leaves out: all or none. */
  readonly dropped: number;
  /** Undefined if all are Kubernetes' own. That elects its leaders through objects, and its API servers rewrite their keys. */
  readonly example: string | undefined;
}

export const NO_LEASED_KEYS: LeasedKeys = { count: 0, dropped: 0, example: undefined };

/** Returns the current keys with short leases. After a run of the storage with the same `facts`, it needs no pass. */
export async function leasedKeysOf({ file, plan }: Restore, facts: SnapshotFacts): Promise<LeasedKeys> {
  const hasAny = readFact(file, (store) => {
    const [first] = facts.keysWithShortLeases(store);
    return first !== undefined;
  });
  if (!hasAny) return NO_LEASED_KEYS;

  const { isKubernetes } = await import("@etcd-ts/kubernetes");
  let count = 0;
  let example: string | undefined;
  readFact(file, (store) => {
    for (const row of facts.keysWithShortLeases(store)) {
      count++;
      if (isKubernetes(row) || TELLING_NAME.test(example ?? "")) continue;
      const name = keyText(row.key);
      if (example === undefined || TELLING_NAME.test(name)) example = name;
    }
  });

  // Printed commands get the flag only where it matters, because other tools and earlier releases refuse it.
  const { value, origin } = plan.dropsShortLeases;
  const isNeedless = plan.printsCommands && origin !== "the flags" && example === undefined;
  return { count, dropped: value && !isNeedless ? count : 0, example };
}

/** Like {@link leasedKeysOf}, but reads nothing if the restore keeps the keys. */
export const droppedKeysOf = async (context: Restore, facts: SnapshotFacts): Promise<LeasedKeys> =>
  context.plan.dropsShortLeases.value ? leasedKeysOf(context, facts) : NO_LEASED_KEYS;

/** Follows a number of keys. */
export const withoutDropped = (dropped: number): string =>
  dropped === 0 ? "" : `, without ${keyCountText(dropped)} with ${dropped === 1 ? "a short lease" : "short leases"}`;

export function leasesReport({ count, dropped, example }: LeasedKeys, isPlan: boolean): Report {
  const named = example === undefined ? "" : `${count === 1 ? ":" : ", such as"} "${example}"`;
  const keys = `${keyCountText(count)} with ${count === 1 ? "a lease" : "leases"} of ${SHORT}${named}`;
  if (dropped === 0) {
    const advice =
      "Old leader keys and locks come back with the restore, so first stop the programs that elect a leader through etcd.";
    return example !== undefined && warning(`the snapshot has ${keys}. ${advice} ${MANUAL}`);
  }

  const advice =
    "Stop the programs that elect a leader through etcd before the cluster starts, because any of them can win the next election.";
  return [
    sentence(`The restore ${isPlan ? "leaves" : "has left"} out ${keys}.`),
    example !== undefined && sentence(`${advice} ${MANUAL}`),
  ];
}
