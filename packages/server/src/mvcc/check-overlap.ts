/**
 * Refuses transactions that write a key twice. Nested transactions can have thousands of long keys, so the keys are
 * sorted once, and then compared by their rank in that order.
 */
import { type DeleteRangeRequest, EtcdError, type RequestOp } from "@etcd-ts/client/wire";
import { compareBytes, equalBytes } from "../lib/bytes.ts";

type RankOf = (key: Uint8Array) => number;

interface Put {
  readonly key: number;
  /** Whether the put keeps the old value or lease. */
  readonly needsOldPair: boolean;
}

interface Deletion {
  readonly start: number;
  /** Exclusive. */
  readonly end: number;
  /** Whether the end is one zero byte, which deletes all keys from `start` on. */
  readonly isUnbounded: boolean;
}

interface Writes {
  readonly puts: readonly Put[];
  readonly deletions: readonly Deletion[];
}

/**
 * Throws DuplicateKey if operations that can run together put a key twice, or both put and delete it. As in etcd, some
 * overlaps of a put and a deletion are allowed: see {@link isDeleted} and {@link checkWrites}.
 */
export function checkOverlap(operations: readonly RequestOp[]): void {
  if (!arePutsAscending(operations)) checkWrites(operations, rankKeys(operations));
}

/** Fast check for the common case without duplicate keys: only ranges, and puts with ascending keys. */
function arePutsAscending(operations: readonly RequestOp[]): boolean {
  let last: Uint8Array | undefined;
  for (const { request } of operations) {
    if (request?.kind === "requestRange") continue;
    if (request?.kind !== "requestPut") return false;
    const { key } = request.value;
    if (last && compareBytes(last, key) >= 0) return false;
    last = key;
  }
  return true;
}

function rankKeys(operations: readonly RequestOp[]): RankOf {
  const keys = new Set<Uint8Array>();
  const collect = ({ request }: RequestOp): void => {
    if (request?.kind === "requestPut") keys.add(request.value.key);
    if (request?.kind === "requestDeleteRange") keys.add(request.value.key).add(request.value.rangeEnd);
    if (request?.kind === "requestTxn") [...request.value.success, ...request.value.failure].forEach(collect);
  };
  operations.forEach(collect);
  const ranks = new Map<Uint8Array, number>();
  let rank = 0;
  let last: Uint8Array | undefined;
  for (const key of [...keys].sort(compareBytes)) {
    if (last && !equalBytes(last, key)) rank++;
    ranks.set(key, rank);
    last = key;
  }
  return (key) => ranks.get(key) as number;
}

function deletionOf({ key, rangeEnd }: DeleteRangeRequest, rankOf: RankOf): Deletion {
  const start = rankOf(key);
  const end = rangeEnd.length === 0 ? start + 1 : rankOf(rangeEnd);
  return { start, end, isUnbounded: rangeEnd.length === 1 && rangeEnd[0] === 0 };
}

/**
 * As in etcd, an unbounded deletion does not count as covering a put. The exception is a put that needs the old pair:
 * the deletion has removed it, and etcd's own members would crash when applying the put.
 */
function isDeleted({ key, needsOldPair }: Put, deletions: readonly Deletion[]): boolean {
  return deletions.some(({ start, end, isUnbounded }) => start <= key && (key < end || (isUnbounded && needsOldPair)));
}

/**
 * Checks a list of operations and returns its writes, including nested ones. It collects the list's own deletions, then
 * the nested transactions in order, then the list's own puts. Each put is checked only against the writes collected
 * before it. The two branches of a nested transaction may write the same key, because only one of them runs.
 */
function checkWrites(operations: readonly RequestOp[], rankOf: RankOf): Writes {
  const deletions: Deletion[] = [];
  const puts: Put[] = [];
  const keys = new Set<number>();
  const add = (added: readonly Put[]): void => {
    if (added.some((put) => keys.has(put.key) || isDeleted(put, deletions))) throw new EtcdError("DuplicateKey");
    for (const put of added) {
      keys.add(put.key);
      puts.push(put);
    }
  };
  for (const { request } of operations) {
    if (request?.kind === "requestDeleteRange") deletions.push(deletionOf(request.value, rankOf));
  }
  for (const { request } of operations) {
    if (request?.kind !== "requestTxn") continue;
    const success = checkWrites(request.value.success, rankOf);
    const failure = checkWrites(request.value.failure, rankOf);
    add([...success.puts, ...failure.puts]);
    deletions.push(...success.deletions, ...failure.deletions);
  }
  for (const { request } of operations) {
    if (request?.kind !== "requestPut") continue;
    const { key, ignoreValue, ignoreLease } = request.value;
    add([{ key: rankOf(key), needsOldPair: ignoreValue || ignoreLease }]);
  }
  return { puts, deletions };
}
