// Keys with their values in a temporary file, as a wanted state.
import { createHash } from "node:crypto";
import { Spool } from "@etcd-ts/cli";
import { type Init, KeyValue } from "@etcd-ts/client/wire";
import type { LeasedKey } from "@etcd-ts/sources";
import { GROUP_KEYS, type WantedKey, type WantedState } from "./wanted.ts";

const GROUP_BYTES = 8 * 2 ** 20;

export class SavedKeys implements WantedState, Disposable {
  /** Holds KeyValue messages, with the line in `createRevision` and the lease's time to live in `version`. */
  protected readonly spool = new Spool();
  /** By position: whether a later record has the same key. */
  protected isRepeated: Uint8Array | undefined;
  id = "";
  readableKey: Uint8Array = new Uint8Array(0);
  count = 0;

  /** Takes the keys of a source, which are in order. */
  async copy(pages: AsyncIterable<{ readonly keys: readonly LeasedKey[] }>): Promise<void> {
    const hash = createHash("sha256");
    for await (const { keys } of pages) {
      for (const { stored, ttl } of keys) {
        const { key, value, lease } = stored;
        hash.update(this.add({ key, value, lease, createRevision: this.count + 1, version: ttl }));
      }
    }
    this.id = `import ${hash.digest("hex")}`;
  }

  protected add(record: Init<KeyValue> & { readonly key: Uint8Array }): Uint8Array {
    if (this.count++ === 0) this.readableKey = record.key;
    const bytes = KeyValue.encode(record);
    this.spool.add(bytes);
    return bytes;
  }

  *groups(): Generator<readonly WantedKey[]> {
    let group: WantedKey[] = [];
    let groupBytes = 0;
    let position = 0;
    for (const bytes of this.spool) {
      if (this.isRepeated?.[position++]) continue;
      const { key, value, lease, version: ttl } = KeyValue.decode(bytes);
      group.push({ key, state: { value, lease, grantedTtl: ttl || undefined } });
      groupBytes += bytes.length;
      if (group.length < GROUP_KEYS && groupBytes < GROUP_BYTES) continue;
      yield group;
      group = [];
      groupBytes = 0;
    }
    if (group.length > 0) yield group;
  }

  [Symbol.dispose](): void {
    this.spool[Symbol.dispose]();
  }
}
