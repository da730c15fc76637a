// Reads the lineage of a stored snapshot. In a plain file, that takes a few pages.
import path from "node:path";
import { hexId, isBucketAddress, SUCCESS } from "@etcd-ts/cli";
import type { Lineage, LineageReader } from "@etcd-ts/cli/operations";
import {
  currentRevision,
  indexOfDatabase,
  kindOfFile,
  memberTableOfFile,
  membersOfSnapshot,
  openStore,
} from "@etcd-ts/server/storage";
import type { Tool } from "../context.ts";
import { withFile } from "../snapshot-input.ts";

export function lineageOfDatabase(file: string): Lineage {
  using store = openStore(file, kindOfFile(file));
  return {
    memberIds: membersOfSnapshot(file).map(({ id }) => hexId(id)),
    removedIds: [...(memberTableOfFile(file)?.removed ?? [])].map(hexId),
    revision: currentRevision(store),
    index: indexOfDatabase(file) ?? 0,
  };
}

export interface Stored {
  /** A file, or `s3://BUCKET/KEY`. */
  readonly location: string;
  readonly s3Endpoint?: string | undefined;
}

/** Calls `read` with the database of a stored snapshot, whose hash it does not check. */
export function readStored<T>(tool: Tool, { location, s3Endpoint }: Stored, read: (database: string) => T): Promise<T> {
  // A packed file is unpacked on its own disk, because TMPDIR may be too small.
  const beside = isBucketAddress(location) ? {} : { dataDir: path.dirname(location) };
  const options = { ...beside, s3Endpoint, hashCheckedBy: "nobody", reportsDamage: true } as const;
  return withFile(tool, location, options, read);
}

export const storedLineage =
  (tool: Tool, s3Endpoint: string | undefined): LineageReader =>
  (location) =>
    readStored(tool, { location, s3Endpoint }, lineageOfDatabase);

/** Answers the etcdctl that has started this process. No answer means that the snapshot cannot be read. */
export async function sendLineage(tool: Tool, [location = "", s3Endpoint]: readonly string[]): Promise<number> {
  const lineage = await storedLineage(tool, s3Endpoint)(location).catch(() => undefined);
  // etcdctl disconnects once it has the answer.
  if (lineage)
    await new Promise((resolve) => process.once("disconnect", resolve).send?.(lineage, undefined, undefined, () => {}));
  return SUCCESS;
}
