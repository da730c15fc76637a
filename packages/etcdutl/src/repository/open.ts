// Opens the repository that the user names.
import { ERROR, ExitError, terminalText } from "@etcd-ts/cli";
import { announceReader, type Catalog, Repository, RepositoryError, readCatalog } from "@etcd-ts/backup";
import type { CommandContext } from "../context.ts";

export interface Opened {
  readonly repository: Repository;
  readonly catalog: Catalog;
}

/** Calls `use` with a repository whose content can be read. Its errors end the command with one line. */
export async function withRepository<T>(
  { command, flags, io }: CommandContext,
  location: string,
  use: (opened: Opened) => Promise<T>,
): Promise<T> {
  const text = (name: string): string => (command.findFlag(`--${name}`) ? flags.string(name) : "");
  try {
    const repository = await Repository.open({ location, s3Endpoint: text("s3-endpoint") });
    await repository.unlock(text("identity"));
    await using _reader = await announceReader(repository);
    const catalog = await readCatalog(repository);
    if (command.name() !== "verify")
      for (const line of catalog.problems) io.err.write(`Warning: ${terminalText(line)}\n`);
    return await use({ repository, catalog });
  } catch (error) {
    throw error instanceof RepositoryError ? new ExitError(ERROR, error.message, { cause: error }) : error;
  }
}
