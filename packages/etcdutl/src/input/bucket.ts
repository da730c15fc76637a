// An address in S3 names a repository or a single snapshot, and only the service can tell which.
import { type ExitError, isBucketAddress, isRepository, notRepositoryError } from "@etcd-ts/cli";
import type { Place } from "@etcd-ts/backup";
import { type Selection, sourceName } from "@etcd-ts/sources";
import type { Tool } from "../context.ts";
import { nextInterruption } from "../run-job.ts";
import type { Packed } from "./unpack.ts";

type Address = Pick<Selection, "location" | "s3Endpoint">;

/** The settings of a backup serve its restore too. */
export const placeOf = ({ io }: Pick<Tool, "io">, { location, s3Endpoint }: Address): Place => ({
  location,
  s3Endpoint: s3Endpoint || io.env["ETCDCTL_S3_ENDPOINT"] || "",
  signal: nextInterruption(),
});

export const needsRepository = (what: string, location: string): ExitError =>
  notRepositoryError(location, `${what} requires a backup repository, but ${sourceName(location)} is not one`);

/** Tries the repository first, which therefore costs no further request, and wins over an object of its name. */
export async function asRepositoryOrFile<T>(
  { location, time, chain }: Selection,
  read: Readonly<Record<"repository" | "file", () => Promise<T>>>,
): Promise<T> {
  if (!isRepository(location)) return read.file();
  try {
    return await read.repository();
  } catch (error) {
    const { SingleObjectError } = await import("@etcd-ts/backup");
    if (!(error instanceof Error && error.cause instanceof SingleObjectError)) throw error;
  }
  if (time !== undefined) throw needsRepository("selecting a time", location);
  if (chain !== undefined) throw needsRepository("--chain", location);
  return read.file();
}

/** Returns false for a repository. Throws if an address in S3 is neither that nor an object. */
export async function isObject(tool: Tool, address: Address): Promise<boolean> {
  if (!isBucketAddress(address.location)) return false;
  const { Repository, SingleObjectError } = await import("@etcd-ts/backup");
  return Repository.open(placeOf(tool, address)).then(
    () => false,
    (error: unknown) => error instanceof SingleObjectError || Promise.reject(error),
  );
}

export async function openObject(tool: Tool, address: Address): Promise<Packed & AsyncDisposable> {
  const { SnapshotObject } = await import("@etcd-ts/backup");
  const object = await SnapshotObject.at(placeOf(tool, address));
  return { name: address.location, pieces: await object.read(), sizeBytes: 0, [Symbol.asyncDispose]: async () => {} };
}
