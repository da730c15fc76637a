// The calls of a backup beside its watch. Snapshots and hashes come from a healthy follower if the endpoints include one.
import { createHash } from "node:crypto";
import { EndingHash } from "@etcd-ts/cli/operations";
import type { CallOptions, Client } from "@etcd-ts/client";
import { Auth, KV, Maintenance, type ResponseHeader } from "@etcd-ts/client/wire";
import { ALL_KEYS, type Source, type WatchClient } from "@etcd-ts/sources";
import { linkedAbort, timerMs } from "@etcd-ts/client/internal";
import { type Alarm, type Base, baseName, type Checkpoint, type KnownMembers, type Repository } from "../index.ts";
import type { Clock } from "./clock.ts";
import { readAhead } from "./read-ahead.ts";

/** The cluster, and what the writer shares with the other commands of etcdctl. */
export interface Cluster {
  readonly client: WatchClient & Pick<Client, "call" | "serverStream" | "bytesRead">;
  readonly timeoutMs: number;
  /** Names the cluster of the last chain, which is left only for one that most endpoints belong to, or for a restore. */
  stayWith(clusterId: string, members?: KnownMembers): void;
  /** Returns what a later run needs to stay with this cluster; undefined if the endpoints are enough for that. */
  readMembers(options: CallOptions): Promise<KnownMembers | undefined>;
  /** Returns the current revision, confirmed by the leader. */
  readHeader(options: CallOptions): Promise<ResponseHeader>;
  /** Returns a healthy member that has applied everything committed so far, and its revision. */
  chooseMember(clusterId: string, signal: AbortSignal): Promise<{ endpoint: string; revision: number }>;
  readAlarms(options: CallOptions): Promise<readonly Alarm[]>;
  /** Returns a member's quota: infinite if it is disabled, undefined if the member does not report it. */
  readQuota(endpoint: string, signal: AbortSignal): Promise<number | undefined>;
  /** Opens the history of all keys, for a backup that is far behind. */
  openHistory(clusterId: string, warn: (text: string) => void): Source & AsyncDisposable;
  /** Returns whether an application deletes such keys in large numbers as part of its work. */
  isRoutine(key: Uint8Array, value: Uint8Array): boolean;
  compress(snapshot: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array>;
  errorText(error: unknown): string;
  /** Like `errorText`, but names the endpoints that have not answered. */
  outageText(error: unknown): string;
  /** Returns the error for the user if the cluster has refused the backup's user. */
  refusal(error: unknown): Error | undefined;
}

/** A member may be silent for this long before it sends a hash, or begins a snapshot. */
const PREPARATION_MS_MAX = 10 * 60_000;

/** Returns the options of a short call that may be queued behind a snapshot or many changes, as in a tunnel. */
export const behindTransfers = (timeoutMs: number, signal?: AbortSignal): CallOptions => ({
  timeoutMs,
  signal,
  timesOutOnSilence: true,
  waitsBehindOthers: true,
});

/** Returns a text that changes with every change of users and roles. */
export async function readAuth(client: Cluster["client"], options: CallOptions): Promise<string> {
  const { enabled, authRevision } = await client.call(Auth.methods.authStatus, {}, options);
  return `${enabled ? "enabled" : "disabled"} ${authRevision}`;
}

/** Returns false if the cluster does not tell. */
export async function hadLease(
  { client }: Cluster,
  key: Uint8Array,
  revision: number,
  options: CallOptions,
): Promise<boolean> {
  const read = await client
    .call(KV.methods.range, { key, revision, serializable: true }, options)
    .catch(() => undefined);
  return (read?.kvs[0]?.lease ?? 0n) !== 0n;
}

/** @param revision 0 for the current one */
export async function readCheckpoint(
  cluster: Cluster,
  clusterId: string,
  signal: AbortSignal,
  revision = 0,
): Promise<Checkpoint> {
  const { endpoint } = await cluster.chooseMember(clusterId, signal);
  const options = { endpoint, signal, timeoutMs: Math.max(cluster.timeoutMs, PREPARATION_MS_MAX) };
  const { header, hash, hashRevision, compactRevision } = await cluster.client.call(
    Maintenance.methods.hashKv,
    { revision },
    options,
  );
  return { revision: hashRevision || header!.revision, compactRevision, hash };
}

/** Returns whether the cluster has another hash than it had at that revision; false if that cannot be told. */
export async function contradicts(
  cluster: Cluster,
  clusterId: string,
  recorded: Checkpoint,
  timeoutMs: number,
): Promise<boolean> {
  const signal = AbortSignal.timeout(timerMs(timeoutMs));
  const found = await readCheckpoint(cluster, clusterId, signal, recorded.revision).catch(() => undefined);
  return found?.compactRevision === recorded.compactRevision && found.hash !== recorded.hash;
}

export type BasePlan = Pick<
  Base,
  "chain" | "clusterId" | "frame" | "reason" | "isExtra" | "chainReason" | "isAfterGap" | "authUnchanged"
>;

interface Saver {
  readonly cluster: Cluster;
  readonly repository: Repository;
  readonly clock: Clock;
  log(line: string): void;
}

/** Stores a snapshot, and returns its description, which the caller stores once it has the changes up to the base. */
export async function saveBase(
  { cluster, repository, clock, log }: Saver,
  plan: BasePlan,
  outer: AbortSignal,
): Promise<Base> {
  const { client, timeoutMs } = cluster;
  const stem = baseName(plan.chain, clock.now());
  const auth = await readAuth(client, behindTransfers(timeoutMs, outer));
  const { endpoint, revision: earliestRevision } = await cluster.chooseMember(plan.clusterId, outer);
  const options = { ...behindTransfers(timeoutMs, outer), endpoint };
  // A base is worth more than these facts about it.
  const counted = await client.call(KV.methods.range, { ...ALL_KEYS, countOnly: true }, options).catch(() => undefined);
  const alarms = await cluster.readAlarms(options).catch(() => undefined);
  const quota = await cluster.readQuota(endpoint, outer).catch(() => undefined);
  const failed = linkedAbort(outer);
  const { signal } = failed;
  let moment: Pick<Base, "revision" | "timeMs"> | undefined;
  async function* download(): AsyncGenerator<Uint8Array> {
    const check = new EndingHash();
    const streamOptions = { endpoint, signal, startTimeoutMs: PREPARATION_MS_MAX };
    for await (const { blob } of client.serverStream(Maintenance.methods.snapshot, {}, streamOptions)) {
      // The member has fixed the snapshot's content before it sends the first byte.
      moment ??= { revision: (await cluster.readHeader({ ...options, signal })).revision, timeMs: clock.now() };
      check.update(blob);
      yield blob;
    }
    if (check.result() !== "matches") throw new Error(`the snapshot from ${endpoint} has a wrong sha256`);
  }
  const hash = createHash("sha256");
  let bytes = 0;
  async function* measured(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const piece of pieces) {
      hash.update(piece);
      bytes += piece.length;
      yield piece;
    }
  }
  const name = `${stem}.db.gz${repository.isEncrypted ? ".age" : ""}`;
  const onNoRoom = (reason: string): void =>
    log(
      `the upload is slower than ${endpoint}, and the snapshot cannot be buffered: ${reason}. Until the upload ends, ` +
        "that member cannot reuse freed pages, and a defragmentation of it would block all its requests",
    );
  try {
    const stored = await repository.cipher.stream(cluster.compress(download()));
    await repository.store.write(name, measured(readAhead(stored, { onNoRoom })));
  } finally {
    failed.abort();
  }
  const snapshot = { name, bytes, sha256: hash.digest("hex") };
  const quotaBytes = quota === Number.POSITIVE_INFINITY ? -1 : quota;
  const facts = { earliestRevision, auth, alarms, quotaBytes, keys: counted?.count, recipients: repository.recipients };
  return { ...plan, ...moment!, name: `${stem}.json`, snapshot, ...facts };
}
