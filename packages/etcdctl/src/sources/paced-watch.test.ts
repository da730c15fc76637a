import { RpcError } from "@etcd-ts/client";
import { Code, WatchResponse } from "@etcd-ts/client/wire";
import { ALL_KEYS, type KeySpan, prefixSpan } from "@etcd-ts/sources";
import { expect, test } from "vitest";
import { watchedChanges } from "./paced-watch.ts";

/** Answers each watch as etcd does: 1,000 revisions at a time. Every `step`th revision changes the first key of the range. */
async function replay(spans: KeySpan[], options: Record<string, unknown>) {
  const defaults = { to: 2_500, othersWrite: false, isTooLarge: false, failsAt: 0, bytes: 0, step: 1 };
  const { to, othersWrite, isTooLarge, failsAt, bytes, step } = { ...defaults, ...options };
  const value = new Uint8Array(bytes);
  const steps: string[] = [];
  const changed = Array.from({ length: to / step }, (_, i) => 1 + i * step);
  let latest = to;
  const duplex = async () => {
    let request = { key: Uint8Array.of(), startRevision: 0, fragment: false };
    return {
      write({ requestUnion }: { requestUnion: { kind: string; value: typeof request } }) {
        if (requestUnion.kind === "createRequest") request = requestUnion.value;
      },
      cancel() {},
      async *[Symbol.asyncIterator]() {
        const { key, startRevision, fragment } = request;
        if (steps.push(`watch ${startRevision}${fragment ? " in fragments" : ""}`) === failsAt) throw new Error("lost");
        const header = { revision: othersWrite ? ++latest : latest };
        const eventsOf = (revisions: number[]) => revisions.map((modRevision) => ({ kv: { key, value, modRevision } }));
        if (isTooLarge && !fragment) {
          yield WatchResponse.create({ header, fragment: true, events: eventsOf([1, 2, 3]) });
          throw new RpcError(Code.ResourceExhausted, "larger than max");
        }
        if (options["isCostly"] && fragment)
          yield WatchResponse.create({ header, fragment, events: eventsOf(Array(3_000).fill(startRevision)) });
        const matching = changed.filter((revision) => revision >= startRevision);
        while (matching.length > 0) yield WatchResponse.create({ header, events: eventsOf(matching.splice(0, 1_000)) });
        yield WatchResponse.create({ header });
      },
    };
  };
  const pause = async () => void steps.push("pause");
  const client = { duplex, isStaleLogin: () => false } as never;
  const revisions: number[] = [];
  const databaseBytes = async () => Number(options["databaseBytes"] ?? 0);
  const withPrevious = options["withPrevious"] !== false;
  const request = { from: 1, to, latest, pause, databaseBytes, withPrevious, silenceMs: 1, blockedMsMax: 2_000 };
  const batches = watchedChanges(client, spans, request);
  let batch = await batches.next();
  for (; !batch.done; batch = await batches.next()) revisions.push(...batch.value.map(({ revision }) => revision));
  const next = batch.value;
  expect(revisions).toEqual(changed.filter((each) => each < next).flatMap((each) => spans.map(() => each)));
  if (next <= to) steps.push(`left at ${next}`);
  return steps;
}

test("a replay closes its watch after each response, and pauses only while others write", async () => {
  expect(await replay([ALL_KEYS], {})).toEqual(["watch 1", "watch 1001", "watch 2001"]);
  expect(await replay([ALL_KEYS], { othersWrite: true })).toEqual([
    "watch 1",
    "pause",
    "watch 1001",
    "pause",
    "watch 2001",
  ]);
});

test("a replay goes on after a lost watch", async () => {
  expect(await replay([ALL_KEYS], { to: 1_500, failsAt: 2 })).toEqual(["watch 1", "watch 1001", "watch 1001"]);
});

test("a replay makes the member cut a response that was too large, and repeats no change", async () => {
  expect(await replay([ALL_KEYS], { to: 50, isTooLarge: true })).toEqual(["watch 1", "watch 3 in fragments"]);
});

test.each([
  [{ databaseBytes: 1e9 }, ["watch 1"]],
  [{ databaseBytes: 2e9, withPrevious: false }, ["watch 1"]],
  [{ databaseBytes: 2e9 }, ["watch 1 in fragments"]],
  [{ databaseBytes: 2e9, isCostly: true }, ["watch 1 in fragments", "watch 1"]],
])("the member cuts a response that might exceed 2 GiB, unless its events are small: %j", async (options, steps) => {
  expect(await replay([ALL_KEYS], { to: 50, ...options })).toEqual(steps);
});

test("a replay of several ranges is in the order of the revisions", async () => {
  expect(
    await replay(
      ["a", "b"].map((each) => prefixSpan(Buffer.from(each))),
      { to: 5 },
    ),
  ).toEqual(["watch 1", "watch 1"]);
});

test.each([
  ["one key in a long history", "a", { to: 500_000, step: 50_000 }, ["watch 1"]],
  ["a prefix with few changes", "a", { to: 90_000, step: 60 }, ["watch 1", "watch 59942"]],
  ["a prefix with many changes", "a", { to: 90_000 }, ["watch 1", "left at 1001"]],
  ["a prefix with large changes", "a", { to: 9_000, bytes: 100_000 }, ["watch 1", "left at 1001"]],
  ["all keys in a long history", "", { to: 90_000 }, ["left at 1"]],
  ["one key in a history that takes seconds to read once", "a", { to: 2e6, step: 1e6 }, ["left at 1"]],
])("a replay is left only if it would block writes for seconds: %s", async (_, prefix, options, steps) => {
  expect(await replay([prefixSpan(Buffer.from(prefix))], options)).toEqual(steps);
});
