// The heavy calls of a backup, snapshots and hashes. They go to a healthy follower if the endpoints include one.
import { createHash } from "node:crypto";
import { EndingHash } from "@etcd-ts/cli";
import { type Base, baseName, type Checkpoint, type Repository } from "@etcd-ts/backup";
import type { CallOptions } from "@etcd-ts/client";
import { Auth, Maintenance } from "@etcd-ts/client/wire";
import { chooseMember, readHeader } from "../../cluster/healthy-member.ts";
import type { CallClient, Connected, CtlClient } from "../../context.ts";
import { compressed } from "../snapshot/save.ts";

/** A snapshot that delivers nothing for this long is given up. */
const SILENCE_MS_MAX = 60_000;
/** The changes and the refresh of the lock wait for the comparison with an earlier hash. */
const COMPARISON_MS_MAX = 10_000;

/** Returns a text that changes with every change of users and roles. */
export async function readAuth(client: CallClient, options: CallOptions): Promise<string> {
  const { enabled, authRevision } = await client.call(Auth.methods.authStatus, {}, options);
  return `${enabled ? "enabled" : "disabled"} ${authRevision}`;
}

/** @param revision 0 for the current one */
export async function readCheckpoint(
  connected: Connected,
  clusterId: string,
  signal: AbortSignal,
  revision = 0,
): Promise<Checkpoint> {
  const { endpoint } = await chooseMember(connected, clusterId, signal);
  const options = { endpoint, signal, timeoutMs: Math.max(connected.timeoutMs, 10 * SILENCE_MS_MAX) };
  const { header, hash, hashRevision, compactRevision } = await connected.client.call(
    Maintenance.methods.hashKv,
    { revision },
    options,
  );
  return { revision: hashRevision || header!.revision, compactRevision, hash };
}

/** Returns whether the cluster has another hash than it had at that revision; false if that cannot be told. */
export async function contradicts(connected: Connected, clusterId: string, recorded: Checkpoint): Promise<boolean> {
  const signal = AbortSignal.timeout(COMPARISON_MS_MAX);
  const found = await readCheckpoint(connected, clusterId, signal, recorded.revision).catch(() => undefined);
  return found?.compactRevision === recorded.compactRevision && found.hash !== recorded.hash;
}

export type BasePlan = Pick<Base, "chain" | "clusterId" | "frame" | "reason" | "chainReason">;

/** Stores a snapshot, and returns its description, which the caller stores once it has the changes up to the base. */
export async function saveBase(
  connected: Connected<CtlClient>,
  repository: Repository,
  plan: BasePlan,
  outer: AbortSignal,
): Promise<Base> {
  const { client, timeoutMs } = connected;
  const stem = baseName(plan.chain, Date.now());
  const auth = await readAuth(client, { timeoutMs, signal: outer });
  const { endpoint, revision: earliestRevision } = await chooseMember(connected, plan.clusterId, outer);
  const failed = new AbortController();
  const signal = AbortSignal.any([outer, failed.signal]);
  const silence = setTimeout(
    () => failed.abort(new Error(`the snapshot from ${endpoint} has stalled`)),
    SILENCE_MS_MAX,
  );
  let moment: Pick<Base, "revision" | "timeMs"> | undefined;
  async function* download(): AsyncGenerator<Uint8Array> {
    const check = new EndingHash();
    for await (const { blob } of client.serverStream(Maintenance.methods.snapshot, {}, { endpoint, signal })) {
      silence.refresh();
      // The member has fixed the snapshot's content before it sends the first byte.
      moment ??= { revision: (await readHeader(client, { endpoint, timeoutMs, signal })).revision, timeMs: Date.now() };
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
  try {
    await repository.store.write(name, measured(await repository.cipher.stream(compressed(download()))));
  } finally {
    clearTimeout(silence);
    failed.abort();
  }
  const snapshot = { name, bytes, sha256: hash.digest("hex") };
  return { ...plan, ...moment!, name: `${stem}.json`, snapshot, earliestRevision, auth };
}
