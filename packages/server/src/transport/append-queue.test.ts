import { expect, it } from "vitest";
import { yieldToEventLoop } from "../lib/wait.ts";
import { Entry, Message, MessageType } from "../pb/raftpb.ts";
import { AppendQueue } from "./append-queue.ts";
import { JOINED_APPEND_BYTES, STREAM_WAITING_BYTES_MAX } from "./limits.ts";

function append(index: number, { term = 1, data = new Uint8Array(1) } = {}): Message {
  const entries = [Entry.create({ index: index + 1, term, data })];
  return { ...Message.create({ type: MessageType.MsgApp, term, index, commit: index }), entries };
}

function setUp() {
  const posted: Message[] = [];
  let answer: PromiseWithResolvers<boolean> = Promise.withResolvers();
  const queue = new AppendQueue((message) => {
    posted.push(message);
    answer = Promise.withResolvers();
    return answer.promise;
  });
  const respond = (isTaken: boolean): Promise<void> => {
    answer.resolve(isTaken);
    return yieldToEventLoop();
  };
  const indexes = () => posted.map(({ entries }) => entries.map(({ index }) => index));
  return { queue, posted, respond, indexes };
}

it("AppendQueue posts one append at a time, and joins those that wait without changing raft's messages", async () => {
  const { queue, posted, respond, indexes } = setUp();
  const second = append(1);
  for (const message of [append(0), second, append(2), append(3)]) queue.push(message);
  expect(indexes()).toEqual([[1]]);

  await respond(true);
  expect(indexes()).toEqual([[1], [2, 3, 4]]);
  expect(posted[1]).toMatchObject({ index: 1, commit: 3 });
  expect(second.entries).toHaveLength(1);
});

it.each([
  ["goes back", append(0), [1]],
  ["has a new term", append(3, { term: 2 }), [4]],
])("AppendQueue forgets the waiting appends when raft %s", async (_name, next, expected) => {
  const { queue, respond, indexes } = setUp();
  for (const message of [append(0), append(1), append(2), next]) queue.push(message);
  await respond(true);
  await respond(true);
  expect(indexes()).toEqual([[1], expected]);
});

it("AppendQueue forgets the appends after a lost one", async () => {
  const { queue, respond, indexes } = setUp();
  for (const message of [append(0), append(1)]) queue.push(message);
  await respond(false);
  expect(indexes()).toEqual([[1]]);
});

it("AppendQueue keeps large appends apart, and refuses more than its limit", () => {
  const { queue } = setUp();
  const data = new Uint8Array(JOINED_APPEND_BYTES);
  let index = 0;
  while (queue.push(append(index, { data }))) index++;
  expect(queue.takeAll()).toHaveLength(STREAM_WAITING_BYTES_MAX / JOINED_APPEND_BYTES);
});
