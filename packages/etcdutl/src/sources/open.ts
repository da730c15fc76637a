import type { Needs, Selection, Source } from "@etcd-ts/sources";
import type { Tool } from "../context.ts";
import { withRemains } from "./damaged.ts";
import { withFileSource } from "./file.ts";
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

async function withFileOrItsRemains<T>(
  tool: Tool,
  selection: Selection,
  needs: Needs,
  use: (source: Source) => Promise<T>,
): Promise<T> {
  let isOpen = false;
  try {
    return await withFileSource(tool, selection, needs, (source) => {
      isOpen = true;
      return use(source);
    });
  } catch (error) {
    if (isOpen || !needs.acceptsDamage) throw error;
    return withRemains(tool, selection, error, async ({ selection: salvaged, damage, unlink }) => {
      await withFileSource(tool, salvaged, needs, (source) => {
        unlink();
        return use({ ...source, about: { ...source.about, name: selection.location, damage: damage.message } });
      });
      throw damage;
    });
  }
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
