// The keys of a file as a wanted state. The whole file is read and checked first, so it may be a pipe.
import { createHash } from "node:crypto";
import { keyText, Spool } from "@etcd-ts/cli";
import { TextError } from "@etcd-ts/client/text";
import { type Init, KeyValue } from "@etcd-ts/client/wire";
import type { LeasedKey } from "@etcd-ts/sources";
import { GROUP_KEYS, type WantedKey, type WantedState } from "../../changes/index.ts";
import { isGetResponse, keyOfRecord } from "../../bulk/json-lines.ts";
import { jsonObjects } from "../../bulk/json-objects.ts";
import { findRepeated } from "./duplicates.ts";

const GROUP_BYTES = 8 * 2 ** 20;

export class KeyFile implements WantedState, Disposable {
  /** Holds KeyValue messages, with the line in `createRevision` and the lease's time to live in `version`. */
  readonly #spool = new Spool();
  #isRepeated: Uint8Array | undefined;
  id = "";
  readableKey: Uint8Array = new Uint8Array(0);
  count = 0;

  /** @param warn called with a line about something that does not stop the import @throws TextError */
  async read(chunks: AsyncIterable<Uint8Array>, warn: (line: string) => void): Promise<void> {
    const hash = createHash("sha256");
    let last: Uint8Array | undefined;
    let isAscending = true;
    let hasValues = false;
    for await (const records of jsonObjects(chunks, "kvs")) {
      for (const record of records) {
        if (isGetResponse(record)) {
          if (record.fields["more"] === true) warn("it has only a part of its range, because get was given --limit");
          continue;
        }
        const { key, value, lease, ttl } = keyOfRecord(record);
        hasValues ||= value !== undefined;
        isAscending &&= last === undefined || Buffer.compare(last, key) < 0;
        last = key;
        hash.update(this.#add({ key, value, lease, createRevision: record.line, version: ttl }));
      }
    }
    // get omits empty values, so importing this would erase those in the cluster.
    if (this.count > 0 && !hasValues) throw new TextError(1, "no key has a value, as in the output of get --keys-only");
    this.id = `import ${hash.digest("hex")}`;
    if (!isAscending) this.#findRepeated(warn);
  }

  /** Takes the keys of a source, which are in order. */
  async copy(pages: AsyncIterable<{ readonly keys: readonly LeasedKey[] }>): Promise<void> {
    const hash = createHash("sha256");
    for await (const { keys } of pages) {
      for (const { stored, ttl } of keys) {
        const { key, value, lease } = stored;
        hash.update(this.#add({ key, value, lease, createRevision: this.count + 1, version: ttl }));
      }
    }
    this.id = `import ${hash.digest("hex")}`;
  }

  #add(record: Init<KeyValue> & { readonly key: Uint8Array }): Uint8Array {
    if (this.count++ === 0) this.readableKey = record.key;
    const bytes = KeyValue.encode(record);
    this.#spool.add(bytes);
    return bytes;
  }

  #findRepeated(warn: (line: string) => void): void {
    const spool = this.#spool;
    function* keys(): Generator<Uint8Array> {
      for (const bytes of spool) yield KeyValue.decode(bytes).key;
    }
    this.#isRepeated = findRepeated(keys(), this.count);
    const more = this.#isRepeated.reduce((sum, each) => sum + each, -1);
    if (more < 0) return;
    let position = 0;
    for (const bytes of spool) {
      if (!this.#isRepeated[position++]) continue;
      const { key, createRevision: line } = KeyValue.decode(bytes);
      warn(`line ${line}: ${keyText(key)} occurs again${more > 0 ? `, like ${more} more` : ""}; the last value counts`);
      return;
    }
  }

  *groups(): Generator<readonly WantedKey[]> {
    let group: WantedKey[] = [];
    let groupBytes = 0;
    let position = 0;
    for (const bytes of this.#spool) {
      if (this.#isRepeated?.[position++]) continue;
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
    this.#spool[Symbol.dispose]();
  }
}
