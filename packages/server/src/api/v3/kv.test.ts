import { DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import type { EncodedAnswer } from "../../etcdserver/index.ts";
import { type CallContext, StreamedMessage, type UnaryHandler } from "../../rpc/index.ts";
import type { ApiDeps } from "./context.ts";
import { kvService } from "./kv.ts";

/** Large enough to be sent in parts, so that it can be cut off. */
const answer: EncodedAnswer = { pieces: [new Uint8Array(1024 * 1024)] };
const write = (_request: unknown, _ctx: unknown, encoded: (answer: EncodedAnswer) => unknown) => encoded(answer);
const { handlers } = kvService({
  server: { keys: { deleteRange: write, txn: write }, reads: { range: () => answer }, raftView: () => ({}) },
  config: { maxTxnOps: 128 },
} as unknown as ApiDeps);

const key = Buffer.from("a");
const get = { request: { kind: "requestRange", value: RangeRequest.create({ key }) } } as const;
const put = { request: { kind: "requestPut", value: PutRequest.create({ key }) } } as const;

it.each([
  ["a range", false, "range", RangeRequest.create({ key })],
  ["a read-only transaction", false, "txn", TxnRequest.create({ success: [get] })],
  ["a deletion", true, "deleteRange", DeleteRangeRequest.create({ key })],
  ["a transaction with a put", true, "txn", TxnRequest.create({ success: [get, put] })],
  ["a transaction with a put on failure", true, "txn", TxnRequest.create({ success: [get], failure: [put] })],
])("the large response to %s has hasWritten = %s", (_what, hasWritten, method, request) => {
  const message = (handlers[method] as UnaryHandler<never>)(request as never, {} as CallContext);
  expect(message).toBeInstanceOf(StreamedMessage);
  expect(message).toHaveProperty("hasWritten", hasWritten);
});
