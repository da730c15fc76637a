/** Sends the responses of a streaming call. */
import type { Codec } from "@etcd-ts/client/wire";
import { EncodedMessage, type ResponseSink } from "../../rpc/index.ts";
import type { GatewayCall } from "./call.ts";
import type { Carrier } from "./carrier.ts";
import { jsonParts } from "./json-stream.ts";

/** Backpressure threshold: a stream's handler should pause when more response bytes than this are queued. */
const SINK_QUEUE_BYTES = 64 * 1024;

/** Response sink of a streaming handler. Writes one response after the other, as fast as the client reads. */
export class GatewaySink implements ResponseSink<never> {
  readonly #codec: Codec<unknown>;
  readonly #call: GatewayCall;
  readonly #carrier: Carrier;
  readonly #onSent: (byteLength: number) => void;
  readonly #queue: EncodedMessage[] = [];
  #queuedBytes = 0;
  #writing: Promise<void> | undefined;

  constructor(codec: Codec<unknown>, call: GatewayCall, carrier: Carrier, onSent: (byteLength: number) => void) {
    this.#codec = codec;
    this.#call = call;
    this.#carrier = carrier;
    this.#onSent = onSent;
  }

  write(message: unknown): boolean {
    this.#call.signal.throwIfAborted();
    const encoded =
      message instanceof EncodedMessage ? message : new EncodedMessage([this.#codec.encode(message as never)]);
    this.#onSent(encoded.byteLength);
    this.#queue.push(encoded);
    this.#queuedBytes += encoded.byteLength;
    if (!this.#writing) {
      this.#writing = this.#writeAll();
      // Callers that wait get the error; if none waits, the call's signal ends the handler.
      this.#writing.catch(() => {});
    }
    return this.#queuedBytes <= SINK_QUEUE_BYTES;
  }

  async #writeAll(): Promise<void> {
    for (let message = this.#queue[0]; message; message = this.#queue[0]) {
      await this.#carrier.send(jsonParts(this.#codec, message.pieces));
      this.#queue.shift();
      this.#queuedBytes -= message.byteLength;
    }
    this.#writing = undefined;
  }

  drained(): Promise<void> {
    return this.sent();
  }

  async sent(): Promise<void> {
    await this.#writing;
  }

  flushHeaders(): void {
    this.#carrier.open();
  }
}
