// A member that has lost its data starts empty, and is healthy. Its snapshot must not replace the last good one.
import fs from "node:fs";
import { ExitError, isBucketAddress, report, usesOwnWords, warning } from "@etcd-ts/cli";
import { isNeverRestored } from "@etcd-ts/client/internal";
import { Cluster, type StatusResponse } from "@etcd-ts/client/wire";
import { onlyKey } from "@etcd-ts/sources";
import type { CommandContext, Connected } from "../../context.ts";
import { INTERRUPTED } from "../../exit.ts";
import { saveCommand } from "./save-command.ts";
import { revisionOf } from "./status-at.ts";

/** The revision of a cluster that has never had a key. */
const EMPTY_REVISION = 1;
/** A larger file is read only if its successor is less than half as large, so that a nightly job does not pay for that. */
const ALWAYS_READ_BYTES_MAX = 32 * 2 ** 20;

export interface Successor {
  readonly file: string;
  readonly sender: Pick<Connected, "client" | "timeoutMs">;
  readonly status: StatusResponse;
  /** As it is stored. */
  readonly bytes: number;
}

interface Earlier {
  readonly revision: number;
  readonly peerUrls: readonly string[];
}

/** Returns undefined if there is no snapshot that can be read. */
async function readEarlier({ flags, io }: CommandContext, location: string): Promise<Earlier | undefined> {
  const { openStored } = await import("../../sources/stored.ts");
  const selection = { location, s3Endpoint: flags.string("s3-endpoint") };
  try {
    await using source = await openStored(io, selection, { scope: onlyKey(Uint8Array.of(0)), use: "state" });
    return { revision: (await source.revisions()).last, peerUrls: source.about.peerUrls ?? [] };
  } catch {
    return undefined;
  }
}

/** A member that has lost its data keeps its peer URL. Returns false if either side does not tell its members. */
async function isOfOtherMembers({ peerUrls }: Earlier, { client, timeoutMs }: Successor["sender"]): Promise<boolean> {
  const list = await client
    .call(Cluster.methods.memberList, { linearizable: false }, { timeoutMs })
    .catch(() => undefined);
  const current = list?.members.flatMap((member) => member.peerUrls) ?? [];
  return peerUrls.length > 0 && current.length > 0 && !current.some((url) => peerUrls.includes(url));
}

/** Returns what the earlier snapshot has, if its successor is of a cluster that has begun anew. */
async function lossOf(
  context: CommandContext,
  { file, sender, status, bytes }: Successor,
): Promise<string | undefined> {
  const revision = revisionOf(status);
  const isEmpty = revision === EMPTY_REVISION;
  // A restore goes back on purpose.
  if (revision === 0 || !isNeverRestored({ revision, logIndex: status.raftIndex })) return undefined;

  // A link is replaced, and its target stays.
  const stats = isBucketAddress(file) ? undefined : fs.lstatSync(file, { throwIfNoEntry: false });
  const earlierBytes = stats?.isFile() ? stats.size : 0;
  const isWorthReading = isBucketAddress(file)
    ? isEmpty
    : earlierBytes > 0 && (isEmpty || earlierBytes <= ALWAYS_READ_BYTES_MAX || bytes < earlierBytes / 2);
  if (!isWorthReading) return undefined;

  const earlier = await readEarlier(context, file);
  if (earlier === undefined) return isEmpty && earlierBytes > bytes ? "more data" : undefined;
  // Another member of the same cluster may lag a little.
  if (revision > earlier.revision / 2) return undefined;
  // One file name may serve several clusters in turn.
  return !isEmpty && (await isOfOtherMembers(earlier, sender)) ? undefined : `revision ${earlier.revision}`;
}

/** @throws ExitError if the new snapshot would replace one from before the cluster was wiped */
export async function checkSuccessor(context: CommandContext, successor: Successor): Promise<void> {
  const { io } = context;
  const { file, sender, status } = successor;
  const [endpoint = ""] = sender.client.endpoints;
  const isEmpty = revisionOf(status) === EMPTY_REVISION;
  const state = isEmpty ? "has never had a key" : `is only at revision ${revisionOf(status)}`;
  const loss = await lossOf(context, successor);
  if (loss === undefined) {
    if (isEmpty && usesOwnWords(io)) report(io.err, warning(`the snapshot is empty: ${endpoint} ${state}.`));
    return;
  }

  const command = saveCommand(context, { endpoint, file: `${file}.new` });
  const text =
    `${file} was not replaced: it has ${loss}, and ${endpoint} ${state}, so that member may have lost its data. ` +
    `If you mean to save this cluster, move the file away, or run: ${command}`;
  throw new ExitError(INTERRUPTED, text, { command });
}
