/**
 * Translates keys between a namespace and the whole keyspace: adds the prefix to the keys of requests and removes it
 * from the keys of responses.
 */
import { prefixRangeEnd } from "./bytes.ts";
import type { Init, KeyValue, RequestOp, ResponseOp } from "./wire/index.ts";

export type Operation = NonNullable<Init<RequestOp>["request"]>;
export type OperationResult = NonNullable<ResponseOp["response"]>;
interface Keys {
  readonly key?: Uint8Array | undefined;
  readonly rangeEnd?: Uint8Array | undefined;
}

export class KeyPrefix {
  readonly #prefix: Uint8Array;
  readonly #end: Uint8Array;

  constructor(prefix: Uint8Array) {
    this.#prefix = prefix;
    this.#end = prefixRangeEnd(prefix);
  }

  #add(key: Uint8Array): Uint8Array {
    return Buffer.concat([this.#prefix, key]);
  }

  /** Adds the prefix to a key or range. An empty key stays empty, so that the server refuses it as usual. */
  addToRange<T extends Keys>(keys: T): T {
    const { key, rangeEnd } = keys;
    if (!key?.length) return keys;
    if (!rangeEnd?.length) return { ...keys, key: this.#add(key) };
    const isUnbounded = rangeEnd.length === 1 && rangeEnd[0] === 0;
    return { ...keys, key: this.#add(key), rangeEnd: isUnbounded ? this.#end : this.#add(rangeEnd) };
  }

  addToOperation(operation: Operation): Operation {
    if (operation.kind !== "requestTxn") {
      return { kind: operation.kind, value: this.addToRange(operation.value) } as Operation;
    }
    const { compare = [], success = [], failure = [] } = operation.value;
    const all = (operations: readonly Init<RequestOp>[]) =>
      operations.map(({ request }) => ({ request: request && this.addToOperation(request) }));
    const value = {
      compare: compare.map((each) => this.addToRange(each)),
      success: all(success),
      failure: all(failure),
    };
    return { kind: "requestTxn", value };
  }

  remove(kv: KeyValue | undefined): void {
    if (kv) kv.key = kv.key.subarray(this.#prefix.length);
  }

  removeFromResult({ kind, value }: OperationResult): void {
    switch (kind) {
      case "responseRange":
        for (const kv of value.kvs) this.remove(kv);
        break;
      case "responsePut":
        this.remove(value.prevKv);
        break;
      case "responseDeleteRange":
        for (const kv of value.prevKvs) this.remove(kv);
        break;
      case "responseTxn":
        for (const { response } of value.responses) if (response) this.removeFromResult(response);
        break;
    }
  }
}
