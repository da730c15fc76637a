import { KV, RangeRequest, Watch, WatchRequest } from "@etcd-ts/client/wire";
import { expect, it, vi } from "vitest";
import { BACKLOG_TURN_MS, INPUT_SLICE_MS } from "../../lib/scheduling/backlog.ts";
import { EncodedMessage, type MethodDescriptor, type ResponseSink, SharedMessage } from "../handlers.ts";
import { GrpcCall } from "./call.ts";
import { messagePrefix } from "./framing.ts";

const framed = (message: Uint8Array): Buffer => Buffer.concat([messagePrefix(message.length), message]);

/** Begins a call on a stream without send window. */
function begin(method: MethodDescriptor, handler: unknown, monotonicMs = () => 0) {
  const finished = Promise.withResolvers<unknown>();
  const stream = {
    hold: () => true,
    chargeMemory() {},
    giveWindow() {},
    sendHeaders() {},
    beginData() {},
    write: () => false,
    chargeQueue: vi.fn(),
    finish: finished.resolve,
  };
  const options = { clock: { monotonicMs }, limits: { requestBytesMax: 1000 } };
  const call = new GrpcCall(options as never, stream as never, { method, handler } as never, { address: "a" } as never);
  call.begin();
  return { call, stream, finished: finished.promise };
}

it("a slow stream handler gets its messages in order, and other work runs between them", async () => {
  const ids = Array.from({ length: 40 }, (_, n) => BigInt(n));
  const handled: (bigint | "other")[] = [];
  let nowMs = 0;
  const handler = async (requests: AsyncIterable<WatchRequest>) => {
    for await (const { requestUnion } of requests) {
      if (requestUnion?.kind === "cancelRequest") handled.push(requestUnion.value.watchId);
      nowMs += INPUT_SLICE_MS + BACKLOG_TURN_MS;
    }
  };
  const { call, finished } = begin(Watch.methods.watch, handler, () => nowMs);
  setImmediate(() => handled.push("other"));
  const cancel = (watchId: bigint) =>
    WatchRequest.encode({ requestUnion: { kind: "cancelRequest", value: { watchId } } });
  call.onData(Buffer.concat(ids.map((id) => framed(cancel(id)))));
  call.onEnd();
  await finished;
  expect(handled).toEqual([...ids.slice(0, 2), "other", ...ids.slice(2)]);
});

it("a call counts the memory of its unsent responses, unless other streams share them", async () => {
  const unary = begin(KV.methods.range, () => ({ count: 1 }));
  unary.call.onData(framed(RangeRequest.encode({})));
  expect(unary.stream.chargeQueue).toHaveBeenCalledOnce();

  const streaming = begin(Watch.methods.watch, async (_requests: unknown, out: ResponseSink<unknown>) => {
    for (const message of [{}, new EncodedMessage([]), new SharedMessage([])]) out.write(message);
  });
  await streaming.finished;
  expect(streaming.stream.chargeQueue).toHaveBeenCalledTimes(2);
});
