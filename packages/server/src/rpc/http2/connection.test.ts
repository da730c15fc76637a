/** Hostile or broken clients get GOAWAY or a stream reset (RFC 9113), and never cause an exception, leak or hang. */
import { Duplex } from "node:stream";
import { beforeEach, describe, expect, it, vi } from "vitest";
import { INPUT_SLICE_MS, inputGate } from "../../lib/scheduling/backlog.ts";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import { MemoryBudget } from "../../lib/scheduling/memory-budget.ts";
import { ServerConnection } from "./connection.ts";
import { ErrorCode, FrameType, PREFACE } from "./frames.ts";
import { encodeStateless } from "./hpack.ts";
import {
  CONTINUATIONS_MAX,
  IDLE_FRAMES_BURST,
  LINGER_TIMEOUT_MS,
  RAPID_RESET_MS,
  RESETS_BURST,
  STREAM_COST_BYTES,
  STREAM_QUEUE_BYTES,
  STREAMS_ENDED_PER_SLICE,
  UNSENT_BYTES_MAX,
} from "./limits.ts";
import type { ServerStream } from "./stream.ts";

/** Server end of a connection. The test pushes what the client sends, and splits the server's output into frames. */
class Wire extends Duplex {
  #chunks: Buffer[] = [];
  /** Blocks writes until {@link release}. */
  isHeld = false;
  #held: (() => void) | undefined;

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.#chunks.push(chunk);
    if (this.isHeld) this.#held = done;
    else done();
  }

  get sent(): Buffer {
    const all = Buffer.concat(this.#chunks);
    this.#chunks = [all];
    return all;
  }

  release(): void {
    this.isHeld = false;
    this.#held?.();
  }

  frames(): { type: number; flags: number; streamId: number; payload: Buffer }[] {
    const frames = [];
    const { sent } = this;
    for (let at = 0; at + 9 <= sent.length;) {
      const length = sent.readUIntBE(at, 3);
      frames.push({
        type: sent[at + 3] as number,
        flags: sent[at + 4] as number,
        streamId: sent.readUInt32BE(at + 5),
        payload: sent.subarray(at + 9, at + 9 + length),
      });
      at += 9 + length;
    }
    return frames;
  }

  goAway(): { code: number; reason: string } | undefined {
    const frame = this.frames().find(({ type }) => type === FrameType.GoAway);
    return frame && { code: frame.payload.readUInt32BE(4), reason: frame.payload.subarray(8).toString() };
  }
}

function frame(type: number, flags: number, streamId: number, payload: Uint8Array = Buffer.alloc(0)): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head[3] = type;
  head[4] = flags;
  head.writeUInt32BE(streamId, 5);
  return Buffer.concat([head, payload]);
}

const SETTINGS = frame(FrameType.Settings, 0, 0);
const REQUEST = encodeStateless([":method", "POST", ":path", "/a/b", "content-type", "application/grpc"]);
const STATUS_200 = [":status", "200"];
const OK = ["grpc-status", "0"];
const headers = (streamId: number, flags = 5) => frame(FrameType.Headers, flags, streamId, REQUEST);
const turn = () => new Promise((resolve) => setImmediate(resolve));

// The input gate reads the real clock, so it is mocked to keep the tests deterministic.
const isTurnFull = vi.spyOn(inputGate, "isTurnFull");
beforeEach(() => void isTurnFull.mockReturnValue(false));

interface OpenOptions {
  readonly memory?: MemoryBudget;
  readonly concurrentStreamsMax?: number;
  readonly pingMinTimeMs?: number;
  readonly onRequest?: (stream: ServerStream) => void;
}

function open(options: OpenOptions = {}) {
  const wire = new Wire();
  const clock = new VirtualClock();
  const gone: number[] = [];
  const faults: unknown[] = [];
  let isClosed = false;
  const connection = new ServerConnection(wire, {
    clock,
    memory: options.memory,
    concurrentStreamsMax: options.concurrentStreamsMax ?? 1000,
    keepAlive: { minTimeMs: options.pingMinTimeMs ?? 5000, intervalMs: 0, timeoutMs: 0 },
    onRequest: (stream) => {
      options.onRequest?.(stream);
      stream.events = {
        onData: (data) => stream.giveWindow(data.length),
        onEnd() {},
        onGone: () => gone.push(stream.id),
        onDrain() {},
      };
    },
    onClose: () => {
      isClosed = true;
    },
    onFault: (error) => faults.push(error),
  });
  return { wire, faults, clock, connection, gone, isClosed: () => isClosed };
}

async function send(wire: Wire, ...parts: Buffer[]): Promise<void> {
  for (const part of parts) if (!wire.destroyed) wire.push(part);
  await turn();
  await turn();
}

/** Opens a connection whose client has a window of 100 bytes per stream, and begins a call. */
async function openWithWindow() {
  let stream: ServerStream | undefined;
  const { wire } = open({
    onRequest: (opened) => {
      stream = opened;
    },
  });
  const window = Buffer.from("000400000064", "hex"); // INITIAL_WINDOW_SIZE = 100
  await send(wire, PREFACE, frame(FrameType.Settings, 0, 0, window), headers(1));
  return { wire, stream: stream as ServerStream | undefined };
}

describe("a connection ends with GOAWAY", () => {
  it("and closes the socket if the client does not close its side", async () => {
    const { wire, clock, isClosed } = open();
    await send(wire, PREFACE, headers(1));
    expect(isClosed()).toBe(true);
    expect(wire.destroyed).toBe(false);
    clock.advance(LINGER_TIMEOUT_MS);
    expect(wire.destroyed).toBe(true);
  });

  const endings: [string, Buffer[], number][] = [
    ["if the input is not HTTP/2", [Buffer.from("GET / HTTP/1.1\r\nhost: x\r\n\r\n")], ErrorCode.ProtocolError],
    ["if the first frame is not SETTINGS", [PREFACE, headers(1)], ErrorCode.ProtocolError],
    ["with a frame too large", [PREFACE, SETTINGS, frame(0, 0, 1, Buffer.alloc(16_385))], ErrorCode.FrameSizeError],
    ["with HEADERS on an even stream", [PREFACE, SETTINGS, headers(2)], ErrorCode.ProtocolError],
    ["with a decreasing stream ID", [PREFACE, SETTINGS, headers(5), headers(3)], ErrorCode.StreamClosed],
    ["with DATA on an idle stream", [PREFACE, SETTINGS, frame(0, 0, 1, Buffer.of(1))], ErrorCode.ProtocolError],
    ["with a push", [PREFACE, SETTINGS, frame(FrameType.PushPromise, 0, 1)], ErrorCode.ProtocolError],
    [
      "with a broken header block",
      [PREFACE, SETTINGS, frame(1, 5, 1, Buffer.of(0xff, 0xff))],
      ErrorCode.CompressionError,
    ],
    [
      "with a header block that is interrupted",
      [PREFACE, SETTINGS, headers(1, 0), frame(FrameType.Ping, 0, 0, Buffer.alloc(8))],
      ErrorCode.ProtocolError,
    ],
    [
      "with a window beyond 2^31 - 1",
      [PREFACE, SETTINGS, frame(FrameType.WindowUpdate, 0, 0, Buffer.from("7fffffff", "hex"))],
      ErrorCode.FlowControlError,
    ],
  ];
  for (const [name, parts, code] of endings) {
    it(name, async () => {
      const { wire, isClosed } = open();
      await send(wire, ...parts);
      expect(wire.goAway()?.code).toBe(code);
      expect(isClosed()).toBe(true);
    });
  }

  it("after a CONTINUATION flood", async () => {
    const { wire } = open();
    const parts = Array.from({ length: CONTINUATIONS_MAX + 1 }, () =>
      frame(FrameType.Continuation, 0, 1, Buffer.of(0)),
    );
    await send(wire, PREFACE, SETTINGS, headers(1, 0), ...parts);
    expect(wire.goAway()?.code).toBe(ErrorCode.EnhanceYourCalm);
  });

  it("after a rapid reset attack, and releases the streams", async () => {
    const { wire, gone } = open();
    await send(wire, PREFACE, SETTINGS);
    const cancel = Buffer.from("00000008", "hex");
    for (let i = 0; i <= RESETS_BURST + 1; i++) {
      await send(wire, headers(2 * i + 1), frame(FrameType.RstStream, 0, 2 * i + 1, cancel));
      if (wire.destroyed || wire.goAway()) break;
    }
    expect(wire.goAway()?.code).toBe(ErrorCode.EnhanceYourCalm);
    expect(gone.length).toBeGreaterThanOrEqual(RESETS_BURST);
  });

  it.each([
    ["DATA after the end", (id: number) => frame(FrameType.Data, 1, id)],
    ["a second request", (id: number) => headers(id)],
    ["a window update of 0", (id: number) => frame(FrameType.WindowUpdate, 0, id, Buffer.alloc(4))],
  ])("after many resets that the client provokes with %s", async (_name, invalid) => {
    const { wire } = open();
    const frames = Array.from({ length: RESETS_BURST + 1 }, (_, n) => [headers(2 * n + 1), invalid(2 * n + 1)]);
    await send(wire, PREFACE, SETTINGS, Buffer.concat(frames.flat()));
    expect(wire.goAway()).toEqual({ code: ErrorCode.EnhanceYourCalm, reason: "too many resets" });
  });

  it("after a flood of SETTINGS", async () => {
    const { wire } = open();
    await send(wire, PREFACE, Buffer.concat(Array.from({ length: IDLE_FRAMES_BURST + 2 }, () => SETTINGS)));
    expect(wire.goAway()?.code).toBe(ErrorCode.EnhanceYourCalm);
  });

  it("after pings sent too often, as in grpc-go", async () => {
    const { wire } = open();
    const ping = frame(FrameType.Ping, 0, 0, Buffer.alloc(8));
    await send(wire, PREFACE, SETTINGS, headers(1, 4), ping, ping, ping, ping);
    expect(wire.goAway()).toEqual({ code: ErrorCode.EnhanceYourCalm, reason: "too_many_pings" });
  });
});

describe("a connection stays open for a client that", () => {
  const windowUpdate = (streamId: number, bytes: number) => {
    const payload = Buffer.alloc(4);
    payload.writeUInt32BE(bytes);
    return frame(FrameType.WindowUpdate, 0, streamId, payload);
  };

  it("updates windows and pings after every response", async () => {
    const { wire } = open({
      onRequest: (stream) => {
        stream.sendHeaders(STATUS_200);
        stream.write([Buffer.alloc(1000)]);
        stream.finish(OK);
      },
    });
    await send(wire, PREFACE, SETTINGS);
    const ping = frame(FrameType.Ping, 0, 0, Buffer.alloc(8));
    for (let at = 0; at <= IDLE_FRAMES_BURST; at += 100) {
      const ids = Array.from({ length: 100 }, (_, i) => 2 * (at + i) + 1);
      await send(wire, Buffer.concat(ids.map((id) => headers(id))));
      await send(wire, Buffer.concat(ids.flatMap((id) => [windowUpdate(0, 1000), windowUpdate(id, 1000)])), ping);
    }
    expect(wire.goAway()).toBeUndefined();
  });

  it("cancels watches and calls whose deadline has passed", async () => {
    const { wire, clock, gone } = open({
      concurrentStreamsMax: 3 * RESETS_BURST,
      onRequest: (stream) => {
        if (stream.id % 4 === 1) stream.sendHeaders(STATUS_200);
      },
    });
    await send(wire, PREFACE, SETTINGS);
    const ids = Array.from({ length: 3 * RESETS_BURST }, (_, i) => 2 * i + 1);
    await send(wire, Buffer.concat(ids.map((id) => headers(id))));
    clock.advance(RAPID_RESET_MS);
    await send(wire, Buffer.concat(ids.map((id) => frame(FrameType.RstStream, 0, id, Buffer.alloc(4)))));
    expect(wire.goAway()).toBeUndefined();
    expect(gone.length).toBe(ids.length);
  });
});

describe("a connection", () => {
  it("stops reading from a client until that client reads its responses", async () => {
    const { wire } = open({ pingMinTimeMs: 0 });
    await send(wire, PREFACE, SETTINGS);
    wire.isHeld = true;
    const pings = Buffer.concat(Array.from({ length: 1000 }, () => frame(FrameType.Ping, 0, 0, Buffer.alloc(8))));
    let sentBytes = 0;
    for (; !wire.isPaused(); sentBytes += pings.length) await send(wire, pings);
    expect(sentBytes).toBeLessThan(2 * UNSENT_BYTES_MAX);
    wire.release();
    await turn();
    expect(wire.isPaused()).toBe(false);
  });

  it("closes after an exception in a request handler, and reports the error", async () => {
    const { wire, faults } = open({
      onRequest: () => {
        throw new TypeError("a mistake");
      },
    });
    await send(wire, PREFACE, SETTINGS, headers(1));
    expect(wire.goAway()).toEqual({ code: ErrorCode.InternalError, reason: "internal error" });
    expect(faults).toEqual([new TypeError("a mistake")]);
  });

  it("receives the same data wherever the input is split into three chunks", async () => {
    const body = (text: string) => frame(FrameType.Data, 0, 1, Buffer.from(text));
    const input = Buffer.concat([body("first, "), body("second, "), body("third")]);
    for (let first = 1; first < input.length; first++) {
      for (let second = first + 1; second < input.length; second++) {
        const streams: ServerStream[] = [];
        const { wire } = open({ onRequest: (stream) => streams.push(stream) });
        await send(wire, PREFACE, SETTINGS, headers(1, 4));
        let received = "";
        for (const { events } of streams) Object.assign(events ?? {}, { onData: (data: Buffer) => (received += data) });
        await send(wire, input.subarray(0, first), input.subarray(first, second), input.subarray(second));
        expect(received, `split at ${first} and ${second}`).toBe("first, second, third");
      }
    }
  });

  it("refuses streams over the limit and keeps serving", async () => {
    const { wire, connection } = open({ concurrentStreamsMax: 2 });
    await send(wire, PREFACE, SETTINGS, headers(1, 4), headers(3, 4), headers(5, 4));
    const reset = wire.frames().find(({ type }) => type === FrameType.RstStream);
    expect(reset?.streamId).toBe(5);
    expect(reset?.payload.readUInt32BE(0)).toBe(ErrorCode.RefusedStream);
    expect(connection.openStreams().length).toBe(2);
  });

  it("sends no more than the windows allow, and sends the rest after window updates", async () => {
    const { wire, stream } = await openWithWindow();
    stream?.sendHeaders(STATUS_200);
    stream?.write([Buffer.alloc(1000, 1)]);
    stream?.finish(OK);
    const received = () =>
      wire.frames().reduce((sum, { type, payload }) => sum + (type === FrameType.Data ? payload.length : 0), 0);
    await turn();
    expect(received()).toBe(100);
    await send(wire, frame(FrameType.WindowUpdate, 0, 1, Buffer.from("00000320", "hex")));
    expect(received()).toBe(900);
    await send(wire, frame(FrameType.WindowUpdate, 0, 1, Buffer.from("00000064", "hex")));
    expect(received()).toBe(1000);
    expect(wire.frames().at(-1)).toMatchObject({ type: FrameType.Headers, flags: 5, streamId: 1 });
  });

  it("sends nothing for a stream whose window became negative while it waited for connection window", async () => {
    const streams: ServerStream[] = [];
    const { wire } = open({ onRequest: (stream) => streams.push(stream) });
    const streamWindow = (hex: string) => frame(FrameType.Settings, 0, 0, Buffer.from(`0004${hex}`, "hex"));
    await send(wire, PREFACE, streamWindow("00020000"), headers(1));
    // The connection's window has 65,535 bytes.
    streams[0]?.write([Buffer.alloc(100_000)]);
    const sentBytes = () =>
      wire.frames().reduce((sum, { type, payload }) => sum + (type === 0 ? payload.length : 0), 0);
    await send(wire, streamWindow("00000064"));
    await send(wire, frame(FrameType.WindowUpdate, 0, 0, Buffer.from("00100000", "hex")));
    expect(sentBytes()).toBe(65_535);
    await send(wire, streamWindow("00020000"));
    expect(sentBytes()).toBe(100_000);
  });

  it("whenSent() fires once a response has passed flow control and the socket", async () => {
    const { wire, stream } = await openWithWindow();
    let told = 0;
    const ask = () => stream?.whenSent(() => told++);
    stream?.sendHeaders(STATUS_200);
    stream?.write([Buffer.alloc(300, 1)]);
    ask();
    await send(wire, frame(FrameType.WindowUpdate, 0, 1, Buffer.from("00000064", "hex")));
    expect(told).toBe(0);
    await send(wire, frame(FrameType.WindowUpdate, 0, 1, Buffer.from("00000064", "hex")));
    expect(told).toBe(1);
    // Nothing is being sent, so it fires almost immediately.
    ask();
    await turn();
    expect(told).toBe(2);
    await send(wire, frame(FrameType.WindowUpdate, 0, 1, Buffer.from("00000190", "hex")));
    wire.isHeld = true;
    stream?.write([Buffer.alloc(300, 2)]);
    ask();
    await turn();
    expect(told).toBe(2);
    wire.release();
    await turn();
    await turn();
    expect(told).toBe(3);
    // It never fires for a closed stream.
    stream?.write([Buffer.alloc(300, 3)]);
    ask();
    await send(wire, frame(FrameType.RstStream, 0, 1, Buffer.alloc(4)));
    await turn();
    expect(told).toBe(3);
  });

  it("allows a ping after every part of a long response, as Go clients send them", async () => {
    let stream: ServerStream | undefined;
    const { wire } = open({
      onRequest: (opened) => {
        stream = opened;
      },
    });
    const ping = frame(FrameType.Ping, 0, 0, Buffer.alloc(8));
    const window = Buffer.from("000400000064", "hex"); // INITIAL_WINDOW_SIZE = 100
    await send(wire, PREFACE, frame(FrameType.Settings, 0, 0, window), headers(1));
    stream?.sendHeaders(STATUS_200);
    stream?.write([Buffer.alloc(1000, 1)]);
    stream?.finish(OK);
    for (let i = 0; i < 9; i++) {
      await send(wire, ping);
      await send(wire, frame(FrameType.WindowUpdate, 0, 1, Buffer.from("00000064", "hex")));
    }
    expect(wire.goAway()).toBeUndefined();
    expect(wire.frames().at(-1)).toMatchObject({ type: FrameType.Headers, flags: 5, streamId: 1 });
  });

  it("goAway() closes the connection once its streams are answered", async () => {
    let stream: ServerStream | undefined;
    const { wire, connection, isClosed } = open({
      onRequest: (opened) => {
        stream = opened;
      },
    });
    await send(wire, PREFACE, SETTINGS, headers(1));
    connection.goAway();
    await send(wire, headers(3));
    expect(wire.frames().find(({ type }) => type === FrameType.RstStream)?.streamId).toBe(3);
    expect(isClosed()).toBe(false);
    stream?.finish(OK);
    await turn();
    expect(isClosed()).toBe(true);
  });

  it("survives mutated frames: no uncaught exception, and no stream outlives the connection", async () => {
    const random = new SeededRandom(7);
    for (let round = 0; round < 400; round++) {
      const opened: ServerStream[] = [];
      const { wire, connection, faults, gone, isClosed } = open({ onRequest: (stream) => opened.push(stream) });
      const parts = [PREFACE, SETTINGS];
      for (let i = 0; i < 30; i++) {
        const streamId = 1 + 2 * random.below(10);
        parts.push(
          random.below(3) === 0
            ? headers(streamId, random.below(2) * 4 + random.below(2))
            : frame(random.below(11), random.below(256), random.below(2) * streamId, Buffer.alloc(random.below(40), i)),
        );
      }
      const bytes = Buffer.concat(parts);
      const spared = PREFACE.length + 9;
      for (let flips = random.below(6); flips > 0; flips--) {
        bytes[spared + random.below(bytes.length - spared)] = random.below(256);
      }
      for (let at = 0; at < bytes.length && !wire.destroyed;) {
        const end = at + 1 + random.below(200);
        wire.push(bytes.subarray(at, end));
        at = end;
        if (random.below(4) === 0) opened[0]?.write([Buffer.alloc(random.below(3000))]);
        if (random.below(8) === 0) opened[0]?.finish(OK);
      }
      await turn();
      connection.destroy();
      await turn();
      expect(isClosed()).toBe(true);
      expect(connection.openStreams().length).toBe(0);
      expect(new Set(gone).size).toBe(gone.length);
      expect(faults).toEqual([]);
    }
  });
});

describe("many streams", () => {
  const requests = (count: number) => Buffer.concat(Array.from({ length: count }, (_, n) => headers(2 * n + 1)));

  it.each(["streams", "bytes"])("close the connection that uses most memory for %s, and no other", async (kind) => {
    const memory = new MemoryBudget(10.5 * STREAM_COST_BYTES);
    const large = open({ memory, onRequest: (stream) => stream.hold(kind === "bytes" ? 7 * STREAM_COST_BYTES : 0) });
    const small = open({ memory });
    await send(large.wire, PREFACE, SETTINGS, requests(kind === "bytes" ? 1 : 8));
    expect(large.isClosed()).toBe(false);
    await send(small.wire, PREFACE, SETTINGS, requests(10));
    expect(large.wire.goAway()?.code).toBe(ErrorCode.EnhanceYourCalm);
    expect(small.isClosed()).toBe(false);
    await send(small.wire, headers(21));
    expect(small.isClosed()).toBe(true);
  });

  it("are charged for the decoded size of their headers", async () => {
    const { wire, isClosed } = open({ memory: new MemoryBudget(6 * STREAM_COST_BYTES) });
    // A table entry of 4,000 bytes, and 14 references to it.
    const block = [REQUEST, Buffer.from("400178" + "7fa11e", "hex"), Buffer.alloc(4000, "a"), Buffer.alloc(14, 0xbe)];
    await send(wire, PREFACE, SETTINGS, frame(FrameType.Headers, 5, 1, Buffer.concat(block)));
    expect([isClosed(), wire.goAway()?.code]).toEqual([true, ErrorCode.EnhanceYourCalm]);
  });

  it("stay charged to the memory budget after a reset, until the handler has ended", async () => {
    const onRequest = (stream: ServerStream): void => {
      stream.reset(ErrorCode.InternalError);
      stream.chargeUntil(stream.id < 10 ? Promise.resolve() : new Promise(() => {}));
    };
    const { wire, isClosed } = open({ memory: new MemoryBudget(3 * STREAM_COST_BYTES), onRequest });
    await send(wire, PREFACE, SETTINGS);
    for (let id = 1; id <= 13; id += 2) await send(wire, headers(id));
    expect(isClosed()).toBe(false);
    await send(wire, headers(15));
    expect(isClosed()).toBe(true);
  });

  it("that write from onDrain() do not cause nested onDrain() calls", async () => {
    const streams: ServerStream[] = [];
    const { wire } = open({ onRequest: (stream) => void streams.push(stream) });
    const windowOf = (hex: string) => frame(FrameType.Settings, 0, 0, Buffer.from(`0004${hex}`, "hex"));
    const connectionWindow = frame(FrameType.WindowUpdate, 0, 0, Buffer.from("10000000", "hex"));
    await send(wire, PREFACE, windowOf("00000000"), connectionWindow, requests(5));
    let depth = 0;
    const depths: number[] = [];
    for (const stream of streams) {
      stream.write([Buffer.alloc(STREAM_QUEUE_BYTES + 1)]);
      Object.assign(stream.events ?? {}, {
        onDrain() {
          depths.push(++depth);
          stream.write([Buffer.alloc(1)]);
          depth--;
        },
      });
    }
    await send(wire, windowOf("10000000"));
    expect(depths).toEqual([1, 1, 1, 1, 1]);
  });

  it("are charged for their responses until the stream ends", async () => {
    const onRequest = (stream: ServerStream): void => {
      stream.chargeMemory(5 * STREAM_COST_BYTES);
      if (stream.id < 10) stream.finish(OK);
    };
    const { wire, isClosed } = open({ memory: new MemoryBudget(10 * STREAM_COST_BYTES), onRequest });
    await send(wire, PREFACE, SETTINGS, requests(6));
    expect(isClosed()).toBe(false);
    await send(wire, headers(13));
    expect(isClosed()).toBe(true);
  });

  it("are charged for responses blocked by flow control, until those are sent", async () => {
    const onRequest = (stream: ServerStream): void => {
      stream.write([Buffer.alloc(10 * STREAM_COST_BYTES)]);
      stream.chargeQueue();
    };
    const windowFor = (id: number) => frame(FrameType.WindowUpdate, 0, id, Buffer.from([0, 0x10, 0, 0]));
    const { wire, isClosed } = open({ memory: new MemoryBudget(15 * STREAM_COST_BYTES), onRequest });
    await send(wire, PREFACE, SETTINGS, headers(1), windowFor(0), windowFor(1), headers(3));
    expect(isClosed()).toBe(false);
    await send(wire, headers(5));
    expect(isClosed()).toBe(true);
  });

  it("are handled in order, in time slices that alternate between connections", async () => {
    const handled: string[] = [];
    const flood = (name: string) => {
      const { wire, clock } = open({ onRequest: ({ id }) => void handled.push(`${name}${id}`) });
      vi.spyOn(clock, "monotonicMs").mockImplementation(() => handled.length * INPUT_SLICE_MS);
      return send(wire, Buffer.concat([PREFACE, SETTINGS, requests(100)]));
    };
    await Promise.all([flood("a"), flood("b")]);
    while (handled.length < 200) await turn();
    expect(handled.filter((name) => name.startsWith("a"))).toEqual(
      Array.from({ length: 100 }, (_, n) => `a${2 * n + 1}`),
    );
    expect(handled.indexOf("b101")).toBeLessThan(handled.indexOf("a199"));
  });

  it("wait in the backlog if they arrive when the event-loop turn is full", async () => {
    const handled: number[] = [];
    const { wire } = open({ onRequest: ({ id }) => void handled.push(id) });
    await send(wire, PREFACE, SETTINGS);
    isTurnFull.mockReturnValue(true);
    wire.push(headers(1));
    wire.push(headers(3));
    expect(handled).toEqual([]);
    await vi.waitFor(() => expect(handled).toEqual([1, 3]), 60_000);
  });

  it("release their memory when they are answered", async () => {
    const memory = new MemoryBudget(3 * STREAM_COST_BYTES);
    const { wire, isClosed } = open({ memory, onRequest: (stream) => stream.hold(10_000) && stream.finish(OK) });
    await send(wire, PREFACE, SETTINGS, requests(10));
    expect(isClosed()).toBe(false);
  });

  it("of a closed connection end in several turns", async () => {
    const { wire, connection, gone, isClosed } = open();
    await send(wire, PREFACE, SETTINGS, requests(1000));
    connection.destroy();
    expect(gone).toHaveLength(STREAMS_ENDED_PER_SLICE);
    while (!isClosed()) await turn();
    expect(gone).toHaveLength(1000);
  });
});
