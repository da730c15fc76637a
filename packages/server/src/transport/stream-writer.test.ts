import type { ServerResponse } from "node:http";
import { Writable } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it, vi } from "vitest";
import { VirtualClock } from "../lib/testing/virtual-clock.ts";
import { silentLogger } from "../lib/log.ts";
import { Message, MessageType } from "../pb/raftpb.ts";
import { MessageDecoder, messageEncoder } from "./codec.ts";
import type { Peer } from "./peer.ts";
import { StreamWriter } from "./stream-writer.ts";

/** Like a socket, the link takes all that is buffered in one call, which ends when the last byte has gone. */
function writerOnLink(bytesPerMs: number) {
  const clock = new VirtualClock();
  const received: Message[] = [];
  const decoder = new MessageDecoder();
  const response = new Writable({
    writev(chunks, done) {
      const bytes = Buffer.concat(chunks.map(({ chunk }) => chunk));
      clock.after(bytes.length / bytesPerMs, () => {
        decoder.push(bytes, (message) => received.push(message));
        done();
      });
    },
  });
  const sink = { reportUnreachable: vi.fn() };
  const deps = { clock, sink, logger: silentLogger, identity: { memberId: 1n }, writeTimeoutMs: 5000 };
  const peer = { id: 2n, activate() {}, deactivate() {} } as unknown as Peer;
  const writer = new StreamWriter(deps as never, peer, "message");
  writer.attach(response as ServerResponse, messageEncoder);

  const send = (...messages: Message[]) => writer.write(messages, () => expect.unreachable());
  async function pass(seconds: number) {
    for (let tenth = 1; tenth <= seconds * 10; tenth++) {
      clock.advance(100);
      await nextTurn();
      if (tenth % 10 === 0) writer.heartbeat();
    }
  }
  return { writer, received, sink, send, pass };
}

const append = (index: number, bytes: number) =>
  Message.create({
    type: MessageType.MsgApp,
    from: 1n,
    to: 2n,
    term: 1,
    index,
    entries: [{ type: 0, term: 1, index: index + 1, data: Buffer.alloc(bytes, index) }],
  });
const contentOf = (messages: readonly Message[]) =>
  messages.map(({ index, entries }) => `${index} ${Buffer.from(entries[0]?.data ?? []).toString("base64")}`);

it("a stream stays open while its backlog takes longer than the write timeout, and delivers it in order", async () => {
  const { writer, received, send, pass } = writerOnLink(250);
  const messages = [10, 1_500_000, 1, 262_144, 40_000, 900_000, 100].map((bytes, i) => append(i, bytes));
  send(...messages.slice(0, 3));
  for (const message of messages.slice(3)) send(message);
  await pass(15);
  expect(writer.isWorking).toBe(true);
  expect(String(contentOf(received)) === String(contentOf(messages))).toBe(true);
});

it("a stream that accepts nothing for the write timeout is closed", async () => {
  const { writer, sink, send, pass } = writerOnLink(0);
  send(append(0, 100));
  await pass(5);
  expect(writer.isWorking).toBe(true);
  await pass(1);
  expect([writer.isWorking, sink.reportUnreachable.mock.calls]).toEqual([false, [[2n]]]);
});
