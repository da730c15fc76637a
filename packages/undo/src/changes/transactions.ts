// Sends transactions about many keys within the server's --max-txn-ops, which a client can only learn by trying.
import { ERROR, ExitError, keyText } from "@etcd-ts/cli";
import { type Init, type KeyValue, KV, type TxnRequest, type TxnResponse } from "@etcd-ts/client/wire";
import { errorText, isDenied, kindOf } from "@etcd-ts/sources";
import type { Caller } from "../connection.ts";

/** etcd's default for --max-txn-ops. */
const OPERATIONS_MAX = 128;

export class Transactions {
  readonly #connected: Caller;
  #operationsMax = OPERATIONS_MAX;

  constructor(connected: Caller) {
    this.#connected = connected;
  }

  /** The most operations that the server has not refused so far. */
  get operationsMax(): number {
    return this.#operationsMax;
  }

  async send(request: Init<TxnRequest>): Promise<TxnResponse> {
    const { client, timeoutMs } = this.#connected;
    try {
      // The values of one response may take minutes on a slow link.
      const isRead = request.success?.every((each) => each.request?.kind === "requestRange");
      return await client.call(KV.methods.txn, request, {
        timeoutMs,
        timesOutOnSilence: isRead,
        waitsBehindOthers: isRead,
      });
    } catch (error) {
      if (kindOf(error) === "TooManyOps") this.#operationsMax = Math.ceil((request.success?.length ?? 1) / 2);
      throw error;
    }
  }

  /** Reads keys at a revision, 0 for the latest; undefined stands for a missing key. */
  async read(keys: readonly Uint8Array[], revision: number): Promise<readonly (KeyValue | undefined)[]> {
    const responses = await this.forKeys("read", keys, (part) => ({
      success: part.map((key) => ({ request: { kind: "requestRange" as const, value: { key, revision } } })),
    }));
    return responses.map(({ response }) => (response?.kind === "responseRange" ? response.value.kvs[0] : undefined));
  }

  /** Like `read`; undefined if the revision has been compacted. */
  readUnlessCompacted(keys: readonly Uint8Array[], revision: number) {
    return this.read(keys, revision).catch((error: unknown) => {
      if (kindOf(error) !== "Compacted") throw error;
      return undefined;
    });
  }

  /**
   * Sends as many requests as it takes to cover the keys. The requests must change nothing.
   * @throws ExitError that names a key for which the user lacks permission
   */
  async forKeys(
    access: "read" | "write" | "use the lease of",
    keys: readonly Uint8Array[],
    requestFor: (keys: readonly Uint8Array[]) => Init<TxnRequest>,
  ): Promise<TxnResponse["responses"]> {
    const responses: TxnResponse["responses"][number][] = [];
    let size = keys.length;
    for (let at = 0; at < keys.length;) {
      const part = keys.slice(at, at + Math.min(size, this.#operationsMax));
      try {
        responses.push(...(await this.send(requestFor(part))).responses);
        at += part.length;
      } catch (error) {
        if (part.length === 1 && isDenied(error)) {
          const text = `cannot ${access} ${keyText(part[0] as Uint8Array)}: ${errorText(error)}`;
          throw new ExitError(ERROR, text, { cause: error });
        }
        if (part.length === 1 || !(isDenied(error) || kindOf(error) === "TooManyOps")) throw error;
        size = Math.ceil(part.length / 2);
      }
    }
    return responses;
  }
}
