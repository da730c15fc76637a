// Opens the source of --from, as often as a run needs it.
import type { Io } from "@etcd-ts/cli";
import { ALL_KEYS, type Needs, type Selection, type Source } from "@etcd-ts/sources";
import type { OpenSource } from "@etcd-ts/undo";
import { openStored } from "../../sources/stored.ts";

interface StoredSources extends AsyncDisposable {
  /** Returns undefined without --from. */
  opener(needs: Needs): OpenSource | undefined;
}

export function storedSources(io: Io, selection: Selection | undefined): StoredSources {
  /** Standard input can be read only once, so it stays open, with all its keys. */
  let piped: (Source & AsyncDisposable) | undefined;
  return {
    opener: (needs) =>
      selection &&
      (async (scope = needs.scope) => {
        if (selection.location !== "-") return await openStored(io, selection, { ...needs, scope });
        piped ??= await openStored(io, selection, { ...needs, scope: ALL_KEYS });
        return { ...piped, async [Symbol.asyncDispose]() {} };
      }),
    async [Symbol.asyncDispose]() {
      await piped?.[Symbol.asyncDispose]();
    },
  };
}
