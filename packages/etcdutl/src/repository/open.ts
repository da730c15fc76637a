// Opens the repository that the user names.
import { ERROR, ExitError, report, warning } from "@etcd-ts/cli";
import { announceReader, type Catalog, problemLines, Repository, RepositoryError, readCatalog } from "@etcd-ts/backup";
import type { Selection } from "@etcd-ts/sources";
import type { Tool } from "../context.ts";
import { placeOf } from "../input/bucket.ts";

export interface Opened {
  readonly repository: Repository;
  readonly catalog: Catalog;
  /** Stops keeping `prune` from removing objects. */
  allowPruning(): Promise<void>;
}

export type RepositoryPlace = Pick<Selection, "location" | "s3Endpoint" | "identityFile">;

/** Calls `use` with a repository whose content can be read. Its errors end the command with one line. */
export async function withRepository<T>(
  { io }: Tool,
  place: RepositoryPlace & { readonly reportsProblems?: boolean },
  use: (opened: Opened) => Promise<T>,
): Promise<T> {
  try {
    const repository = await Repository.open(placeOf({ io }, place));
    await repository.unlock(place.identityFile || io.env["ETCDCTL_IDENTITY"] || "");
    await using reader = await announceReader(repository);
    const catalog = await readCatalog(repository);
    for (const line of place.reportsProblems ? [] : problemLines(catalog)) report(io.err, warning(`${line}`));
    return await use({ repository, catalog, allowPruning: async () => reader[Symbol.asyncDispose]() });
  } catch (error) {
    throw error instanceof RepositoryError ? new ExitError(ERROR, error.message, { cause: error }) : error;
  }
}
