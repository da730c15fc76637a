import { systemFiles } from "../file-system.ts";
import { skimWal, type WalReadOptions, type WalStart } from "../wal/open.ts";
import type { WalContent } from "../wal/types.ts";

/** Reads all entries after `start` into memory, without writing anything. Treats a torn write as the end. */
export async function readWal(dir: string, start: WalStart, options: WalReadOptions = {}): Promise<WalContent> {
  const files = options.fileSystem ?? systemFiles;
  const { metadata, hardState, entries } = await skimWal(dir, start, () => true, { files });
  return { metadata, hardState, entries: [...entries] };
}
