/** Reads the JSON messages of a call, in slices and within the limits of gRPC. */
import { Code } from "@etcd-ts/client/wire";
import { backlog } from "../../lib/scheduling/backlog.ts";
import { parseJson } from "../../lib/json.ts";
import { orAborted } from "../../lib/wait.ts";
import { StatusError, tooLargeMessage } from "../../rpc/index.ts";
import type { GatewayCall } from "./call.ts";
import type { Carrier } from "./carrier.ts";
import { fromJson } from "./json.ts";
import { JsonSplitter } from "./json-splitter.ts";
import { bodyBytesMax, type Exchange } from "./options.ts";

/** Request characters scanned before yielding to the event loop. A slice of only brackets takes 3 ms. */
const CHARS_PER_SLICE = 32 * 1024;

/** Parses a request message and enforces the size limit that gRPC framing would. */
function parse({ options, method, call }: Exchange, text: string): unknown {
  const message = method.request.create(fromJson(method.request, parseJson(text, options.valuesMax)) as never);
  const { length } = method.request.encode(message as never);
  if (length > options.messageBytesMax) {
    throw new StatusError(Code.ResourceExhausted, tooLargeMessage(length, options.messageBytesMax));
  }
  call.request.hold(length, countFields(text, options.valuesMax));
  call.signal.throwIfAborted();
  call.hasRequest = true;
  options.hooks.received?.(call, length);
  return message;
}

async function nextSlice(call: GatewayCall): Promise<void> {
  await backlog.next(call.peer.address, call.signal);
  call.signal.throwIfAborted();
}

/** Yields the request text as it arrives, until the call ends. */
async function* textOf(carrier: Carrier, call: GatewayCall): AsyncGenerator<string> {
  const pieces = carrier.pieces[Symbol.asyncIterator]();
  let chars = 0;
  try {
    for (;;) {
      const piece = await orAborted(pieces.next(), call.signal);
      if (piece.done) return;
      for (let at = 0; at < piece.value.length; at += CHARS_PER_SLICE) {
        const text = piece.value.substring(at, at + CHARS_PER_SLICE);
        yield text;
        chars += text.length;
        if (chars < CHARS_PER_SLICE) continue;
        chars = 0;
        await nextSlice(call);
      }
    }
  } finally {
    // Not awaited: a body that has stopped arriving would block here.
    pieces.return?.().catch(() => {});
  }
}

async function* messages(exchange: Exchange): AsyncGenerator<unknown> {
  const { options, method, carrier, call } = exchange;
  const splitter = new JsonSplitter();
  let count = 0;
  for await (const piece of textOf(carrier, call)) {
    const bytesBefore = splitter.memoryBytes;
    const texts = splitter.push(piece);
    call.chargeMemory(splitter.memoryBytes - bytesBefore);
    for (const text of texts) {
      // One read may contain thousands of requests.
      if (count++ > 0) await nextSlice(call);
      yield parse(exchange, text);
    }
    if (splitter.pendingBytes > bodyBytesMax(options)) {
      throw new StatusError(Code.ResourceExhausted, tooLargeMessage(splitter.pendingBytes, options.messageBytesMax));
    }
  }
  const rest = splitter.rest();
  // An empty body is an empty message; an incomplete one fails to parse.
  if (rest !== "") yield parse(exchange, rest);
  else if (count === 0 && method.kind !== "bidi") yield parse(exchange, "{}");
}

/** Returns the only request of a call, and stops reading, so that further input is discarded. */
export async function readSingleMessage(exchange: Exchange): Promise<unknown> {
  for await (const message of messages(exchange)) return message;
  return undefined;
}

export async function* requestsOf(exchange: Exchange): AsyncGenerator<unknown> {
  if (exchange.method.kind === "serverStream") yield await readSingleMessage(exchange);
  else yield* messages(exchange);
}

/** Estimates the number of fields in a JSON text from its colons and commas. */
function countFields(text: string, fieldsMax: number): number {
  const separators = /[:,]/g;
  let count = 0;
  while (count < fieldsMax && separators.test(text)) count++;
  return count;
}
