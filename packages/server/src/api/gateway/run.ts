/** Runs the handler of a call, and sends its responses or its error. */
import { Code } from "@etcd-ts/client/wire";
import { JsonError } from "../../lib/json.ts";
import {
  EncodedMessage,
  endingStatus,
  type MethodDescriptor,
  StatusError,
  StreamedMessage,
  type StreamHandler,
  type UnaryHandler,
} from "../../rpc/index.ts";
import { JSON_PART_BYTES, jsonParts } from "./json-stream.ts";
import type { Exchange } from "./options.ts";
import { readSingleMessage, requestsOf } from "./requests.ts";
import { GatewaySink } from "./sink.ts";

const asStatus = (error: unknown, { call, options }: Exchange): StatusError =>
  error instanceof JsonError
    ? new StatusError(Code.InvalidArgument, error.message)
    : endingStatus(error, call.path, options);

async function* partsOf(message: StreamedMessage): AsyncGenerator<Uint8Array> {
  for (const pieces of message.pieces()) {
    yield* pieces;
    await message.nextTurn?.();
  }
}

export async function runUnary(exchange: Exchange): Promise<void> {
  const { method, handler, call, carrier } = exchange;
  const { hooks } = exchange.options;
  let hasStarted = false;
  let answer: EncodedMessage | StreamedMessage;
  try {
    const request = await readSingleMessage(exchange);
    hooks.started?.(call);
    hasStarted = true;
    hooks.admit?.(call);
    const result: unknown = await (handler as UnaryHandler<MethodDescriptor>)(request as never, call);
    answer =
      result instanceof EncodedMessage || result instanceof StreamedMessage
        ? result
        : new EncodedMessage([method.response.encode(result as never)]);
    hooks.sent?.(call, answer.byteLength);
    hooks.ended?.(call, undefined);
  } catch (error) {
    const status = asStatus(error, exchange);
    if (hasStarted) hooks.ended?.(call, status);
    return carrier.refuse(status);
  }
  const pieces = answer instanceof StreamedMessage ? partsOf(answer) : answer.pieces;
  return carrier.reply(jsonParts(method.response, pieces), answer.byteLength <= JSON_PART_BYTES);
}

export async function runStream(exchange: Exchange): Promise<void> {
  const { method, handler, call, carrier } = exchange;
  const { hooks } = exchange.options;
  const sink = new GatewaySink(method.response, call, carrier, (byteLength) => hooks.sent?.(call, byteLength));
  let hasStarted = false;
  let status: StatusError | undefined;
  try {
    hooks.started?.(call);
    hasStarted = true;
    hooks.admit?.(call);
    const requests = requestsOf(exchange) as AsyncIterable<never>;
    await (handler as StreamHandler<MethodDescriptor>)(requests, sink, call);
  } catch (error) {
    status = asStatus(error, exchange);
  }
  if (hasStarted) hooks.ended?.(call, status);
  await sink.sent();
  await carrier.end(status);
}
