import { EventEmitter, on } from "node:events";
import type { Keyspace } from "@etcd-ts/client";
import { EventType, WatchResponse } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import { CLUSTER_WATCH_COST_BYTES, UNREAD_WATCH_MS } from "./limits.ts";
import { Batch, type Receiver, SharedWatches } from "./shared-watches.ts";

const key = Buffer.from("k");
const responseAt = (...revisions: readonly number[]) =>
  WatchResponse.decode(
    WatchResponse.encode({
      header: { revision: revisions.at(-1) ?? 0 },
      events: revisions.map((modRevision) => ({
        type: modRevision % 2 === 0 ? EventType.Put : EventType.Delete,
        kv: { key, modRevision },
      })),
    }),
  );

function setUp() {
  const sources: { startRevision: number; isClosed: boolean; events: EventEmitter }[] = [];
  const watch = ({ startRevision }: { startRevision: number }) => {
    const source = { startRevision, isClosed: false, events: new EventEmitter() };
    sources.push(source);
    return {
      close: () => Object.assign(source, { isClosed: true }),
      async *[Symbol.asyncIterator]() {
        for await (const [response] of on(source.events, "response")) yield response;
      },
    };
  };
  const clock = new VirtualClock();
  return { clock, sources, watches: new SharedWatches({ kv: { watch } } as unknown as Keyspace, clock) };
}

/** Returns a receiver that is full after each batch, until `reading` is resolved. */
function slowReceiver() {
  const reading = Promise.withResolvers<void>();
  const receiver: Receiver & { chargedBytes: number } = {
    key,
    rangeEnd: Buffer.alloc(0),
    token: undefined,
    nextRevision: 2,
    isBehind: false,
    chargedBytes: 0,
    deliver(batch) {
      batch.encoded({ puts: true, deletes: true, prevKv: false }, this.nextRevision);
      this.nextRevision = batch.revision + 1;
      return false;
    },
    drained: () => reading.promise,
    chargeMemory(bytes) {
      this.chargedBytes += bytes;
    },
    cancel() {},
  };
  return { receiver, reading };
}

it("encodes events once for watchers with the same filters, whatever revision they start at", () => {
  const batch = new Batch(responseAt(2, 3, 4, 5));
  const revisionsFrom = (revision: number) => {
    const bytes = batch.encoded({ puts: true, deletes: false, prevKv: false }, revision);
    return bytes && WatchResponse.decode(bytes).events.map(({ kv }) => kv?.modRevision);
  };
  expect(revisionsFrom(1)).toEqual([2, 4]);
  const { encodedBytes } = batch;
  expect([revisionsFrom(3), revisionsFrom(5)]).toEqual([[4], undefined]);
  expect(batch.encodedBytes).toBe(encodedBytes);
});

it("charges only one client for a shared watch of the cluster", () => {
  const { watches } = setUp();
  const [first, second] = [slowReceiver().receiver, slowReceiver().receiver];
  const payers = () => [first, second].map(({ chargedBytes }) => Math.floor(chargedBytes / CLUSTER_WATCH_COST_BYTES));
  watches.add(first);
  watches.add(second);
  expect(payers()).toEqual([1, 0]);
  watches.remove(first);
  expect(payers()).toEqual([0, 1]);
  watches.remove(second);
  expect([first.chargedBytes, second.chargedBytes]).toEqual([0, 0]);
});

it("shares a watch only between clients with the same token, because the cluster checks only one", () => {
  const { sources, watches } = setUp();
  for (const token of ["ann", "bob", "ann", undefined]) watches.add({ ...slowReceiver().receiver, token });
  expect([sources.length, watches.sharing]).toEqual([3, 1]);
});

it("closes a watch that nobody reads, and continues it when its client reads again", async () => {
  const { clock, sources, watches } = setUp();
  const { receiver, reading } = slowReceiver();
  watches.add(receiver);
  sources[0]?.events.emit("response", responseAt(2));
  await yieldToEventLoop();
  clock.advance(UNREAD_WATCH_MS);
  await yieldToEventLoop();
  expect(sources).toMatchObject([{ isClosed: true }]);
  expect(receiver.chargedBytes).toBeGreaterThan(0);
  reading.resolve();
  await yieldToEventLoop();
  expect(sources[1]).toMatchObject({ startRevision: 3, isClosed: false });
  watches.remove(receiver);
  expect(receiver.chargedBytes).toBe(0);
});
