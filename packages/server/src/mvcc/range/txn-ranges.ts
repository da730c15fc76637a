/**
 * Ranges of a transaction. As many as fit into one slice are read while it runs. The others are read afterwards in
 * slices, as of their position within the transaction, so that they do not block apply.
 */
import {
  type KeyValue,
  type RangeRequest,
  RangeResponse,
  type ResponseHeader,
  ResponseOp,
  TxnResponse,
} from "@etcd-ts/client/wire";
import type { Slices } from "../../lib/scheduling/slices.ts";
import { fieldHead } from "../../pb/varint.ts";
import { keyRange } from "../key-range.ts";
import { TXN_AT_ONCE_BYTES } from "../limits.ts";
import { encodeDeletion } from "../previous-pairs.ts";
import type { AnswerPiece } from "../types.ts";
import type { ReadView } from "./read-view.ts";
import { type Memory, type PartBounds, readRange } from "./read.ts";

/** Placeholder in a response for a range that has not been read yet. */
class UnreadRange implements RangeResponse {
  readonly kvs: KeyValue[] = [];
  readonly more = false;
  readonly count = 0;
  readonly header: ResponseHeader;
  readonly view: ReadView;
  readonly request: RangeRequest;

  constructor(header: ResponseHeader, view: ReadView, request: RangeRequest) {
    this.header = header;
    this.view = view;
    this.request = request;
  }
}

/** Does not account for memory, because these ranges are small. */
const UNCOUNTED: Memory = { holdAnswer: () => true, takeMemory: () => {} };

/** Cost of locating an interval and counting its keys, expressed in keys. */
const INTERVAL_KEYS = 5;

/** Ranges of one transaction, in order. */
export class TxnRanges {
  /** Keys and bytes that may still be read synchronously. */
  #keysLeft: number;
  #bytesLeft = TXN_AT_ONCE_BYTES;

  constructor(keysMax: number) {
    this.#keysLeft = keysMax;
  }

  /** `view` must be used for this range only. */
  read(view: ReadView, request: RangeRequest, header: ResponseHeader): RangeResponse {
    const answer = this.#mayRead(view, request) ? this.#readNow(view, request) : undefined;
    if (!answer) return new UnreadRange(header, view, request);
    const bytes = Buffer.concat(answer.pieces as readonly Uint8Array[]);
    if (!request.countOnly) this.#keysLeft -= Math.max(1, answer.count);
    this.#bytesLeft -= bytes.length;
    const response = RangeResponse.decode(bytes);
    response.header = header;
    return response;
  }

  #mayRead(view: ReadView, request: RangeRequest): boolean {
    if (this.#keysLeft <= 0 || this.#bytesLeft <= 0) return false;
    if (request.rangeEnd.length === 0) return true;
    this.#keysLeft -= INTERVAL_KEYS;
    if (request.countOnly) return true;
    // For an older revision the count is unknown, so the range is read now if it fits into the first slice.
    return (view.count(keyRange(request.key, request.rangeEnd)) ?? 0) <= this.#keysLeft;
  }

  #readNow(view: ReadView, request: RangeRequest) {
    const keysMax = Math.max(1, this.#keysLeft);
    const bounds = { firstKeysMax: keysMax, keysMax, bytesMax: this.#bytesLeft, addedBytesMax: this.#bytesLeft };
    const slice = readRange(view, request, UNCOUNTED, bounds).next();
    if (slice.done) return slice.value;
    this.#keysLeft = 0;
    return undefined;
  }
}

/** Returns the lowest revision of the ranges that are still to be read; `undefined` if there are none. */
export function lowestUnreadRevision({ responses }: TxnResponse): number | undefined {
  let lowest: number | undefined;
  for (const { response } of responses) {
    let revision: number | undefined;
    if (response?.kind === "responseTxn") revision = lowestUnreadRevision(response.value);
    else if (response?.kind === "responseRange" && response.value instanceof UnreadRange) {
      revision = response.value.view.revision;
    }
    if (revision !== undefined) lowest = Math.min(revision, lowest ?? revision);
  }
  return lowest;
}

/** Reads the remaining ranges and encodes the whole response. */
export function* readRest(
  txn: TxnResponse,
  memory: Memory,
  bounds: PartBounds,
): Slices<{ readonly pieces: readonly AnswerPiece[] }> {
  const pieces: AnswerPiece[] = [TxnResponse.encode({ header: txn.header, succeeded: txn.succeeded })];
  for (const operation of txn.responses) {
    const { response } = operation;
    let encoded: AnswerPiece[];
    if (response?.kind === "responseRange" && response.value instanceof UnreadRange) {
      const { header, view, request } = response.value;
      const answer = yield* readRange(view, request, memory, bounds);
      encoded = asField(1, [RangeResponse.encode({ header }), ...answer.pieces]);
    } else if (response?.kind === "responseTxn") {
      encoded = asField(4, (yield* readRest(response.value, memory, bounds)).pieces);
    } else if (response?.kind === "responseDeleteRange") {
      encoded = asField(3, yield* encodeDeletion(response.value));
    } else encoded = [ResponseOp.encode(operation)];
    pieces.push(...asField(3, encoded));
    yield;
  }
  return { pieces };
}

/** Wraps an encoded message as a field of another one. */
function asField(field: number, pieces: readonly AnswerPiece[]): AnswerPiece[] {
  const byteLength = pieces.reduce((sum, piece) => sum + piece.byteLength, 0);
  return [fieldHead(field, byteLength), ...pieces];
}
