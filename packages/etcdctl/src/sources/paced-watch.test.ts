import { WatchResponse } from "@etcd-ts/client/wire";
import { ALL_KEYS, type KeySpan, prefixSpan } from "@etcd-ts/sources";
import { expect, test } from "vitest";
import { watchedChanges } from "./paced-watch.ts";

/** Answers each watch as etcd does: 1,000 revisions at a time. Each revision changes the first key of the range. */
async function replay(spans: KeySpan[], { to = 2_500, othersWrite = false, isCostly = false, failsAt = 0 }) {
  const steps: string[] = [];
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
        const eventsOf = (revisions: number[]) => revisions.map((modRevision) => ({ kv: { key, modRevision } }));
        if (isCostly && fragment)
          yield WatchResponse.create({ header, fragment, events: eventsOf(Array(3_000).fill(startRevision)) });
        for (let from = startRevision; from <= latest; from += 1_000) {
          const revisions = Array.from({ length: Math.min(1_000, latest - from + 1) }, (_, i) => from + i);
          yield WatchResponse.create({ header, events: eventsOf(revisions) });
        }
      },
    };
  };
  const pause = async () => void steps.push("pause");
  const client = { duplex, isStaleLogin: () => false } as never;
  const revisions: number[] = [];
  for await (const changes of watchedChanges(client, spans, { from: 1, to, latest, mayBeLarge: isCostly, pause })) {
    revisions.push(...changes.map(({ revision }) => revision));
  }
  expect(revisions).toEqual(Array.from({ length: to * spans.length }, (_, i) => 1 + Math.floor(i / spans.length)));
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

test("a replay goes on after a lost watch, and does without fragments of very many events", async () => {
  expect(await replay([ALL_KEYS], { to: 1_500, failsAt: 2 })).toEqual(["watch 1", "watch 1001", "watch 1001"]);
  expect(await replay([ALL_KEYS], { to: 5, isCostly: true })).toEqual(["watch 1 in fragments", "watch 1"]);
});

test("a replay of several ranges is in the order of the revisions", async () => {
  expect(
    await replay(
      ["a", "b"].map((each) => prefixSpan(Buffer.from(each))),
      { to: 5 },
    ),
  ).toEqual(["watch 1", "watch 1"]);
});
