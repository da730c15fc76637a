/** Encodes the previous pairs that a write returns. They can be the whole store, so this runs in slices. */
import { DeleteRangeResponse, type KeyValue, type TxnResponse } from "@etcd-ts/client/wire";
import type { Slices } from "../lib/scheduling/slices.ts";
import { WRITE_BYTES_PER_KEY, WRITE_SLICE_KEYS } from "./limits.ts";

const costOfPair = ({ key, value }: KeyValue): number => 1 + (key.length + value.length) / WRITE_BYTES_PER_KEY;

function costOf(write: DeleteRangeResponse | TxnResponse): number {
  let cost = 0;
  if ("prevKvs" in write) {
    for (const pair of write.prevKvs.slice(0, WRITE_SLICE_KEYS)) cost += costOfPair(pair);
    return cost;
  }
  for (const { response } of write.responses) {
    if (response?.kind === "responsePut" && response.value.prevKv) cost += costOfPair(response.value.prevKv);
    if (response?.kind === "responseDeleteRange" || response?.kind === "responseTxn") cost += costOf(response.value);
  }
  return cost;
}

/** Returns whether the previous pairs of a response fill a slice. */
export function hasManyPreviousPairs(response: DeleteRangeResponse | TxnResponse): boolean {
  return costOf(response) >= WRITE_SLICE_KEYS;
}

/** Returns the pieces of the encoded response. */
export function* encodeDeletion({ header, deleted, prevKvs }: DeleteRangeResponse): Slices<Uint8Array[]> {
  const pieces = [DeleteRangeResponse.encode({ header, deleted })];
  for (let start = 0, end = 0; start < prevKvs.length; start = end) {
    let cost = 0;
    while (end < prevKvs.length && cost < WRITE_SLICE_KEYS) cost += costOfPair(prevKvs[end++] as KeyValue);
    pieces.push(DeleteRangeResponse.encode({ prevKvs: prevKvs.slice(start, end) }));
    yield;
  }
  return pieces;
}
