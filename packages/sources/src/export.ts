// The command `export` of both tools, apart from where its keys come from and where its lines go.
import { exportLine } from "@etcd-ts/cli";
import { type KeySpan, scanPages } from "@etcd-ts/client/internal";
import { ShortLines } from "./short-lines.ts";
import type { StateSource, StoredKey } from "./source.ts";

export interface LeasedKey {
  readonly stored: StoredKey;
  /** The granted time to live of its lease in seconds; undefined without a lease, or if that has ended. */
  readonly ttl: number | undefined;
}

/** Yields the keys of a range at one revision, in pages; at least one. @param revision 0 for the latest */
export async function* leasedKeys(
  source: StateSource,
  span: KeySpan,
  revision: number,
): AsyncGenerator<{ readonly revision: number; readonly keys: readonly LeasedKey[] }> {
  const ttls = new Map([[0n, 0]]);
  for await (const page of scanPages(source, span, { revision, keysOnly: false })) {
    const { kvs } = page;
    const leases = [...new Set(kvs.map(({ lease }) => lease))].filter((id) => !ttls.has(id));
    const granted = leases.length === 0 ? [] : await source.grantedTtls(leases, page.revision);
    for (const [at, id] of leases.entries()) ttls.set(id, granted[at] ?? 0);
    yield {
      revision: page.revision,
      keys: kvs.map((stored) => ({ stored, ttl: ttls.get(stored.lease) || undefined })),
    };
  }
}

/** A longer text is garbage that V8 collects late. */
const PIECE_CHARS = 64 * 1024;

/** Empty between two calls of {@link writeExportLines}. */
let shortLines: ShortLines | undefined;

/** Passes the lines of some keys to `write`, a few at a time. */
export function writeExportLines(keys: readonly LeasedKey[], write: (text: string) => void): void {
  shortLines ??= new ShortLines(PIECE_CHARS);
  const short = shortLines;
  let text = "";
  for (const { stored, ttl } of keys) {
    if (!short.add(stored, ttl)) text += short.take() + exportLine(stored, ttl);
    if (text.length + short.length < PIECE_CHARS) continue;
    write(text + short.take());
    text = "";
  }
  text += short.take();
  if (text !== "") write(text);
}
