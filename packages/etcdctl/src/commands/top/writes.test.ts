import { setImmediate as turn } from "node:timers/promises";
import type { Client } from "@etcd-ts/client";
import type { WatchResponse } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { etcdError, header, kv, watchResponse } from "../../testing/harness.ts";
import { WriteSampler } from "./writes.ts";

/** Returns a sampler and a function that sends a response to its watch; `opened` counts the watches. */
function sampling() {
  const state = { opened: 0, send: (_: WatchResponse | Error): Promise<void> => Promise.resolve() };
  const watch = () => {
    state.opened++;
    const queue: (WatchResponse | Error)[] = [];
    let wake = () => {};
    state.send = async (response) => {
      queue.push(response);
      wake();
      await turn();
    };
    return {
      close() {},
      async *[Symbol.asyncIterator]() {
        for (;;) {
          for (let next = queue.shift(); next; next = queue.shift()) {
            if (next instanceof Error) throw next;
            yield next;
          }
          await new Promise<void>((resolve) => {
            wake = resolve;
          });
        }
      },
    };
  };
  const client = { kv: { watch } } as unknown as Pick<Client, "kv">;
  return { state, sampler: new WriteSampler(client, { key: Buffer.from("a"), rangeEnd: Buffer.from("b") }) };
}

const created = (revision: number) => watchResponse({ created: true, header: header(revision) });
const written = (revision: number, count: number, value = "v") =>
  watchResponse({
    events: Array.from({ length: count }, (_, i) => ({
      type: 0 as const,
      kv: kv(`k${i}`, value, revision),
      prevKv: undefined,
    })),
  });

test("WriteSampler returns all writes since the last call if they fit in one sample", async () => {
  const { state, sampler } = sampling();
  await state.send(created(10));
  await state.send(written(11, 2));
  expect(sampler.take(12)).toMatchObject({ writes: [{ bytes: 3 }, { bytes: 3 }], share: 1, problem: undefined });
  await state.send(written(13, 1));
  expect(sampler.take(14)).toMatchObject({ writes: [{ bytes: 3 }], share: 1 });
  expect(state.opened).toBe(1);
});

test.each([
  ["events", 2_000, "v"],
  ["bytes", 1, "v".repeat(1 << 20)],
])(
  "WriteSampler ends its watch after many %s, and returns the fraction of the revisions that it has seen",
  async (_, count, value) => {
    const { state, sampler } = sampling();
    await state.send(created(10));
    sampler.take(10);
    await state.send(written(20, count, value));
    await state.send(written(21, 1));
    const { writes, share } = sampler.take(50);
    expect({ writes: writes.length, share }).toEqual({ writes: count, share: 0.25 });
    expect(state.opened).toBe(2);
    // The sampler also missed the revisions between the two watches.
    await state.send(created(60));
    await state.send(written(61, 1));
    expect(sampler.take(70)).toMatchObject({ writes: [{}], share: 0.5 });
  },
);

test("WriteSampler ignores revision 0, which means that no member answered", async () => {
  const { state, sampler } = sampling();
  await state.send(created(100));
  sampler.take(100);
  sampler.take(0);
  await state.send(written(110, 2_000));
  expect(sampler.take(120).share).toBe(0.5);
});

test("WriteSampler reports why the server refuses the watch, and tries again", async () => {
  const { state, sampler } = sampling();
  await state.send(etcdError("etcdserver: permission denied"));
  expect(sampler.take(5)).toEqual({ writes: [], share: 1, problem: "etcdserver: permission denied" });
  await state.send(created(5));
  expect(sampler.take(6).problem).toBeUndefined();
});
