// A cluster as a source, with its history.
//
// For each 1,000 revisions that etcd sends to a watch that is behind, it reads all the rest again, and lets no write
// through meanwhile. A snapshot holds the same history, and is read once without that lock. So a long history comes from
// a snapshot if the user may take one and TMPDIR has room for it, and otherwise from a watch that pauses.
import fs from "node:fs";
import os from "node:os";
import { humanBytes, openTemporaryFile } from "@etcd-ts/cli";
import { Maintenance } from "@etcd-ts/client/wire";
import {
  type Change,
  type ChangeRequest,
  FRAGMENTS,
  findCompaction,
  type KeySpan,
  onlyKey,
  overlap,
  type Revisions,
  type Source,
} from "@etcd-ts/sources";
import type { CommandContext, Connected, CtlClient } from "../context.ts";
import { errorText, isRefused } from "../errors.ts";
import { type ClusterKeys, type ClusterKeysOptions, clusterKeys } from "./cluster-keys.ts";
import { watchedChanges } from "./paced-watch.ts";
import { openStored } from "./stored.ts";

/** Up to the first distance from the latest revision a watch is always used, and beyond the second a snapshot. */
const WATCHED_REVISIONS = { always: 2_000, max: 20_000 };
/**
 * Assumed size of a revision, for comparing what a watch reads with the size of the database. It is on the large side,
 * because a watch blocks writes and a snapshot does not.
 */
const REVISION_BYTES = 32_768;
/** The disk of TMPDIR may be that of the member. */
const FREE_SPACE_SHARE_MAX = 0.5;

export interface ClusterSourceOptions extends ClusterKeysOptions {
  /** The keys that will be read. */
  readonly scope: KeySpan;
  readonly name?: string;
  /** Returns the member whose snapshot is read. Default: the one that the client uses. */
  readonly chooseEndpoint?: (signal: AbortSignal | undefined) => Promise<string>;
  /** Default: a line on standard error. */
  readonly warn?: (text: string) => void;
}

export type ClusterSource = Source & ClusterKeys & AsyncDisposable;

/** Returns whether etcd sends its snapshot with less harm than this many of its latest revisions. */
const prefersSnapshot = (revisions: number, databaseBytes: number): boolean =>
  revisions > WATCHED_REVISIONS.max ||
  (revisions > WATCHED_REVISIONS.always && (revisions ** 2 / 2_000) * REVISION_BYTES > databaseBytes);

/** Keeps a snapshot that it has taken until it is disposed of. */
export function clusterSource(
  { flags, io }: Pick<CommandContext, "flags" | "io">,
  connected: Connected<CtlClient>,
  options: ClusterSourceOptions,
): ClusterSource {
  const { client, timeoutMs } = connected;
  const { scope, warn = (text) => io.err.write(`Warning: ${text}\n`) } = options;
  const keys = clusterKeys(flags, connected, options);
  const spansOf = (span: KeySpan): readonly KeySpan[] =>
    keys.readable?.flatMap((each) => overlap(each, span) ?? []) ?? [span];
  const readableKey = (): Uint8Array => (spansOf(scope)[0] ?? scope).key;
  let hasRead = false;
  /** Returns a revision if it can be read. The first call finds out what the user may read. */
  const probe = async (revision: number): Promise<number> => {
    const span = hasRead ? onlyKey(readableKey()) : scope;
    const read = await keys.read({ ...span, revision, limit: 1, keysOnly: true });
    hasRead = true;
    return read.revision;
  };
  let compaction: number | undefined;
  const revisions = async (): Promise<Revisions> => {
    const last = await probe(0);
    // A restored cluster may have gone back.
    const known = (compaction ?? 0) > last ? undefined : compaction;
    compaction = await findCompaction(client, { known, latest: last, key: readableKey() }, { timeoutMs });
    return { first: compaction ?? 1, last };
  };

  const snapshots: (Source & AsyncDisposable)[] = [];
  let mayTakeSnapshot = true;
  const takeSnapshot = async (databaseBytes: number, signal: AbortSignal | undefined): Promise<Source | undefined> => {
    const done = new AbortController();
    try {
      const endpoint = await options.chooseEndpoint?.(signal);
      const stop = signal ? AbortSignal.any([signal, done.signal]) : done.signal;
      const responses = client.serverStream(Maintenance.methods.snapshot, {}, { endpoint, signal: stop });
      const stream = responses[Symbol.asyncIterator]();
      let next = await stream.next();
      requireRoom(Math.max(databaseBytes, next.value?.remainingBytes ?? 0));
      const blobs = async function* (): AsyncGenerator<Uint8Array> {
        for (; !next.done; next = await stream.next()) yield next.value.blob;
      };
      const snapshot = await openStored(io, { location: "-" }, { scope, use: "history" }, blobs());
      snapshots.push(snapshot);
      return snapshot;
    } catch (error) {
      signal?.throwIfAborted();
      mayTakeSnapshot = false;
      if (!isRefused(error))
        warn(`reading the history slowly with a watch, instead of a snapshot: ${errorText(error)}`);
      return undefined;
    } finally {
      done.abort();
    }
  };
  const snapshotWith = async (revision: number): Promise<Source | undefined> => {
    for (const each of snapshots) if (revision <= (await each.revisions()).last) return each;
    return undefined;
  };

  async function* changes(request: ChangeRequest): AsyncGenerator<readonly Change[]> {
    const { to, signal } = request;
    const latest = await probe(0);
    let from = request.from ?? (await revisions()).first;
    if (from <= to) await probe(from);
    let databaseBytes: number | undefined;
    for (let hasTaken = false; from <= to; ) {
      let snapshot = await snapshotWith(from);
      if (!snapshot && latest - from >= FRAGMENTS.revisionsMin) databaseBytes ??= await keys.responseBytesMax?.();
      const mayTake = mayTakeSnapshot && !hasTaken && !keys.readable;
      if (!snapshot && mayTake && prefersSnapshot(latest - from, databaseBytes ?? 0)) {
        hasTaken = true;
        snapshot = await takeSnapshot(databaseBytes ?? 0, signal);
      }
      if (!snapshot) break;
      const last = Math.min((await snapshot.revisions()).last, to);
      if (last >= from) yield* snapshot.changes({ ...request, from, to: last });
      from = Math.max(from, last + 1);
    }
    if (from > to) return;
    const mayBeLarge =
      latest - from >= FRAGMENTS.revisionsMin && (databaseBytes ?? Infinity) >= FRAGMENTS.databaseBytesMin;
    yield* watchedChanges(client, spansOf(request), { ...request, from, latest, mayBeLarge });
  }

  const own = {
    about: { kind: "cluster", name: options.name ?? "the cluster's history" } as const,
    revisions,
    changes,
    async [Symbol.asyncDispose]() {
      for (const each of snapshots.splice(0)) await each[Symbol.asyncDispose]();
    },
  };
  return Object.assign(keys, own);
}

function requireRoom(bytes: number): void {
  openTemporaryFile()[Symbol.dispose]();
  const { bavail, bsize } = fs.statfsSync(os.tmpdir());
  if (bytes <= bavail * bsize * FREE_SPACE_SHARE_MAX) return;
  throw new Error(`${os.tmpdir()} has too little free space for ${humanBytes(bytes)}; set TMPDIR to a larger disk`);
}
