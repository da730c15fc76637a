import {
  EtcdError,
  Event,
  EventType,
  type Init,
  ResponseHeader,
  WatchRequest,
  WatchResponse,
} from "@etcd-ts/client/wire";
import { describe, expect, it } from "vitest";
import { configFromArguments } from "../../config/testing/from-arguments.ts";
import type { EtcdServer } from "../../etcdserver/index.ts";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import {
  type CallContext,
  canceledError,
  EncodedMessage,
  type ResponseSink,
  type StreamHandler,
} from "../../rpc/index.ts";
import { keyRange } from "../../mvcc/index.ts";
import { watchService } from "./watch.ts";

const text = (bytes: Uint8Array) => Buffer.from(bytes).toString("latin1");

/** Fake watch stream of the store, controlled by the test. */
class FakeStream {
  readonly log: string[] = [];
  readonly queue: unknown[] = [];
  onReadable: (() => void) | undefined;
  nextId = 0n;
  isClosed = false;
  readonly live = new Set<bigint>();

  create(spec: {
    watchId: bigint;
    key: Uint8Array;
    rangeEnd: Uint8Array | undefined;
    startRevision: number;
    noPut: boolean;
    noDelete: boolean;
    prevKv: boolean;
  }): bigint {
    const range = keyRange(spec.key, spec.rangeEnd);
    const end = range.isSingle ? "single" : `"${range.end ? text(range.end) : ""}"`;
    this.log.push(`create ${JSON.stringify(text(spec.key))} ${end} from ${spec.startRevision}`);
    if (text(spec.key) === "bad") throw new Error("mvcc: watcher range is empty");
    const id = spec.watchId || this.nextId++;
    this.live.add(id);
    return id;
  }
  cancel(id: bigint): boolean {
    return this.live.delete(id);
  }
  requestProgress(id: bigint): void {
    this.log.push(`progress ${id}`);
  }
  requestProgressAll(): void {
    this.log.push("progress all");
  }
  take(): unknown {
    return this.queue.shift();
  }
  push(delivery: unknown): void {
    this.queue.push(delivery);
    this.onReadable?.();
  }
  close(): void {
    this.isClosed = true;
  }
}

function event(key: string, value = "", modRevision = 5) {
  const one = { type: EventType.Put, kv: { key: Buffer.from(key), value: Buffer.from(value), modRevision } };
  const bytes = Event.encode(one);
  const memory = WatchResponse.encode({ events: [one] });
  return { ...Event.decode(bytes), bytes, memory, from: 0, to: memory.length };
}

/** Refuses every range that contains the key `secret`. */
function checkWatch(key: Uint8Array, rangeEnd: Uint8Array): void {
  if (text(key) === "secret" || (text(key) < "secret" && text(rangeEnd) > "secret"))
    throw new EtcdError("PermissionDenied");
}

function setup({ messageBytesMax = 1 << 20, isSlow = false, isLoginPending = false } = {}) {
  const stream = new FakeStream();
  const clock = new VirtualClock();
  const server = {
    watch: { newStream: () => stream },
    header: () => ResponseHeader.create({ clusterId: 1n, memberId: 2n, revision: 9, raftTerm: 3 }),
    reads: {
      permissionChanges: { count: 0, subscribe: () => () => {} },
      checkWatch: isLoginPending ? async (key: Uint8Array, end: Uint8Array) => checkWatch(key, end) : checkWatch,
    },
  } as unknown as EtcdServer;
  const service = watchService({
    server,
    clock,
    random: new SeededRandom(1),
    logger: silentLogger,
    config: { ...configFromArguments([]), messageBytesMax, watchProgressNotifyIntervalMs: 1000 },
  });
  const requests: WatchRequest[] = [];
  let more: PromiseWithResolvers<void> = Promise.withResolvers<void>();
  let isHalfClosed = false;
  const abort = new AbortController();
  async function* read(): AsyncGenerator<WatchRequest> {
    for (;;) {
      const next = requests.shift();
      if (next) yield next;
      else if (isHalfClosed) return;
      else {
        await more.promise;
        more = Promise.withResolvers<void>();
      }
    }
  }
  const sent: WatchResponse[] = [];
  let drained = Promise.withResolvers<void>();
  const out: ResponseSink<Init<WatchResponse>> = {
    write(message) {
      const bytes =
        message instanceof EncodedMessage ? Buffer.concat([...message.pieces]) : WatchResponse.encode(message);
      sent.push(WatchResponse.decode(bytes));
      return !isSlow;
    },
    drained: () => drained.promise,
    flushHeaders() {},
  };
  const call = {
    path: "",
    kind: "bidi",
    metadata: { get: () => undefined },
    peer: { address: "x", isTls: false, commonName: undefined },
    signal: abort.signal,
    whenOver: (callback) => abort.signal.addEventListener("abort", callback),
    deadlineMs: undefined,
  } satisfies CallContext;
  const running = (service.handlers["watch"] as StreamHandler<never>)(read() as never, out as never, call);
  const outcome = running.then(
    () => "ended",
    (error: Error) => error.message,
  );
  return {
    stream,
    clock,
    sent,
    outcome,
    abort: () => abort.abort(canceledError()),
    async request(union: Init<WatchRequest>["requestUnion"]) {
      requests.push(WatchRequest.create({ requestUnion: union }));
      more.resolve();
      await yieldToEventLoop();
    },
    async halfClose() {
      isHalfClosed = true;
      more.resolve();
      await yieldToEventLoop();
    },
    async drain() {
      drained.resolve();
      drained = Promise.withResolvers<void>();
      await yieldToEventLoop();
    },
  };
}

const create = (key: string, more = {}) => ({
  kind: "createRequest" as const,
  value: { key: Buffer.from(key, "latin1"), ...more },
});

describe("the watch handler", () => {
  it("puts the store's revision in a create response, and the events' revision in an event response", async () => {
    const watch = setup();
    await watch.request(create("a", { startRevision: 4 }));
    watch.stream.push({ watchId: 0n, revision: 5, compactRevision: 0, events: [event("a", "1"), event("b", "2")] });
    await yieldToEventLoop();
    expect(watch.sent).toMatchObject([
      {
        watchId: 0n,
        created: true,
        canceled: false,
        header: { revision: 9, clusterId: 1n, memberId: 2n, raftTerm: 3 },
      },
      { watchId: 0n, created: false, header: { revision: 5 } },
    ]);
    expect(watch.sent[1]?.events.map(({ kv }) => text(kv?.key ?? Buffer.alloc(0)))).toEqual(["a", "b"]);
    expect(watch.stream.log).toEqual(['create "a" single from 4']);
  });

  it("replaces an empty key with \\0, and treats a range end of \\0 as the end of the key space", async () => {
    const watch = setup();
    await watch.request(create(""));
    await watch.request(create("a", { rangeEnd: Buffer.alloc(1) }));
    await watch.request(create("a", { rangeEnd: Buffer.from("b") }));
    expect(watch.stream.log).toEqual([
      'create "\\u0000" single from 0',
      'create "a" "" from 0',
      'create "a" "b" from 0',
    ]);
  });

  it.each([{ isLoginPending: false }, { isLoginPending: true }])(
    "watches no range that ends beyond the user's keys, with %j",
    async (options) => {
      const watch = setup(options);
      for (const end of ["z", "b"]) await watch.request(create("a", { rangeEnd: Buffer.from(end) }));
      expect(watch.sent).toMatchObject([{ canceled: true }, { canceled: false }]);
      expect(watch.stream.log).toEqual(['create "a" "b" from 0']);
    },
  );

  it("refuses a create with the store's reason, or with the text of a permission error", async () => {
    const watch = setup();
    await watch.request(create("bad"));
    await watch.request(create("secret"));
    expect(watch.sent).toMatchObject([
      { watchId: -1n, created: true, canceled: true, cancelReason: "mvcc: watcher range is empty" },
      {
        watchId: -1n,
        created: true,
        canceled: true,
        cancelReason: "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
      },
    ]);
  });

  it("answers the cancellation of an existing watcher, and ignores that of an unknown one", async () => {
    const watch = setup();
    await watch.request(create("a"));
    await watch.request({ kind: "cancelRequest", value: { watchId: 7n } });
    await watch.request({ kind: "cancelRequest", value: { watchId: 0n } });
    await watch.request({ kind: "cancelRequest", value: { watchId: 0n } });
    expect(watch.sent.slice(1)).toMatchObject([
      { watchId: 0n, canceled: true, created: false, header: { revision: 9 } },
    ]);
  });

  it("cancels a watcher at a compacted revision; the header revision is 0 and cancelReason is empty", async () => {
    const watch = setup();
    await watch.request(create("a", { startRevision: 2 }));
    watch.stream.push({ watchId: 0n, revision: 0, compactRevision: 6, events: [] });
    await yieldToEventLoop();
    expect(watch.sent[1]).toMatchObject({
      watchId: 0n,
      canceled: true,
      compactRevision: 6,
      cancelReason: "",
      header: { revision: 0 },
    });
  });

  it("splits a large response into marked fragments, but never a single event", async () => {
    const watch = setup({ messageBytesMax: 300 });
    await watch.request(create("a", { fragment: true }));
    const events = ["a", "b", "c", "d"].map((key) => event(key, "x".repeat(100)));
    watch.stream.push({ watchId: 0n, revision: 5, compactRevision: 0, events });
    watch.stream.push({ watchId: 0n, revision: 6, compactRevision: 0, events: [event("e", "x".repeat(900))] });
    await yieldToEventLoop();
    expect(watch.sent.slice(1).map((part) => [part.events.length, part.fragment])).toEqual([
      [2, true],
      [2, false],
      [1, false],
    ]);
  });

  it("does not fragment responses for a watcher that did not request it", async () => {
    const watch = setup({ messageBytesMax: 100 });
    await watch.request(create("a"));
    watch.stream.push({
      watchId: 0n,
      revision: 5,
      compactRevision: 0,
      events: [event("a", "x".repeat(99)), event("b")],
    });
    await yieldToEventLoop();
    expect(watch.sent[1]?.events.length).toBe(2);
  });

  it("stops reading the outbox while the client does not read", async () => {
    const watch = setup({ isSlow: true });
    await watch.request(create("a"));
    for (let i = 0; i < 3; i++) {
      watch.stream.push({ watchId: 0n, revision: 5 + i, compactRevision: 0, events: [event("a")] });
    }
    await yieldToEventLoop();
    expect(watch.stream.queue.length).toBe(2);
    await watch.drain();
    expect(watch.stream.queue.length).toBe(1);
  });

  it("sends progress notifications only to idle watchers that requested them", async () => {
    const watch = setup();
    await watch.request(create("a", { progressNotify: true }));
    await watch.request(create("b", { progressNotify: true }));
    await watch.request(create("c"));
    watch.stream.log.length = 0;
    watch.stream.push({ watchId: 1n, revision: 5, compactRevision: 0, events: [event("b")] });
    await yieldToEventLoop();
    watch.clock.advance(1100);
    expect(watch.stream.log).toEqual(["progress 0"]);
    watch.clock.advance(1100);
    expect(watch.stream.log).toEqual(["progress 0", "progress 0", "progress 1"]);
    watch.stream.push({ watchId: 0n, revision: 9, compactRevision: 0, events: [] });
    await yieldToEventLoop();
    expect(watch.sent.at(-1)).toMatchObject({ watchId: 0n, created: false, canceled: false, events: [] });
  });

  it("forwards a manual progress request", async () => {
    const watch = setup();
    await watch.request({ kind: "progressRequest", value: {} });
    expect(watch.stream.log).toEqual(["progress all"]);
  });

  it("continues after the client has half-closed, and ends with the call", async () => {
    const watch = setup();
    await watch.request(create("a"));
    await watch.halfClose();
    watch.stream.push({ watchId: 0n, revision: 5, compactRevision: 0, events: [event("a")] });
    await yieldToEventLoop();
    expect(watch.sent.length).toBe(2);
    watch.abort();
    expect(await watch.outcome).toBe("context canceled");
    expect(watch.stream.isClosed).toBe(true);
  });
});
