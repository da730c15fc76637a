import type { Needs, Selection, Source } from "@etcd-ts/sources";
import type { Tool } from "../context.ts";
import { withFileOrItsRemains } from "./damaged.ts";
import { asRepositoryOrFile } from "../input/bucket.ts";

/** Calls `use` with the source. For a state of a repository, says on standard error which one that is. */
export function withSource<T>(
  tool: Tool,
  selection: Selection,
  needs: Needs,
  use: (source: Source) => Promise<T>,
): Promise<T> {
  return asRepositoryOrFile(selection, {
    repository: () => withRepositorySource(tool, selection, needs, use),
    file: () => withFileOrItsRemains(tool, selection, needs, use),
  });
}

async function withRepositorySource<T>(
  tool: Tool,
  selection: Selection,
  needs: Needs,
  use: (source: Source) => Promise<T>,
): Promise<T> {
  const [{ wantedOf }, { withRepository }, { Bases, RepositorySource }] = [
    await import("../repository/moment.ts"),
    await import("../repository/open.ts"),
    await import("./repository.ts"),
  ];
  const wanted = wantedOf(selection);
  return await withRepository(tool, selection, async (opened) => {
    using bases = new Bases(tool, opened, needs);
    const source = await RepositorySource.open(bases, wanted);
    if (needs.use !== "history") await source.announce(0);
    // A web page may stay open for days, and must not keep the backup from pruning.
    if (needs.use === "browsing") await opened.allowPruning();
    return await use(source);
  });
}
