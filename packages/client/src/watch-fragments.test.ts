import { expect, it } from "vitest";
import { connect } from "./index.ts";
import { FakeServer } from "./testing/fake-server.ts";
import { fragmenter } from "./watch-fragments.ts";
import { Watch, WatchResponse } from "./wire/index.ts";

const header = { revision: 9 };
const eventsOf = (sizes: readonly number[]) =>
  sizes.map((size, i) => ({ kv: { key: Buffer.from(`k${i}`), value: Buffer.alloc(size, i), modRevision: 2 } }));

function framed(body: Uint8Array, isCompressed = false): Buffer {
  const message = Buffer.concat([Buffer.of(Number(isCompressed), 0, 0, 0, 0), body]);
  message.writeUInt32BE(body.length, 1);
  return message;
}

function passed(bytes: Buffer, chunkBytes: number): Buffer[] {
  const cut = fragmenter(100);
  const pieces: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += chunkBytes) pieces.push(...cut(bytes.subarray(at, at + chunkBytes)));
  const messages: Buffer[] = [];
  for (let rest = Buffer.concat(pieces); rest.length > 0; rest = rest.subarray(messages.at(-1)!.length))
    messages.push(rest.subarray(0, 5 + rest.readUInt32BE(1)));
  return messages;
}

it.each([1, 2, 3, 7, 64, 333, 100_000])("fragments add up to their responses, in chunks of %i bytes", (chunkBytes) => {
  const responses = [
    { header, created: true },
    { header, watchId: 3n, events: eventsOf([...Array(50).fill(5), 900, 1, 400, 400, 0]) },
    {},
    { header, fragment: true, events: eventsOf(Array(40).fill(20)) },
    { header, events: eventsOf([2_000]) },
  ].map((each) => WatchResponse.decode(WatchResponse.encode(each)));
  const messages = passed(Buffer.concat(responses.map((each) => framed(WatchResponse.encode(each)))), chunkBytes);
  expect(messages.length).toBeGreaterThan(responses.length + 2);
  for (const response of responses) {
    const events = [];
    do {
      const message = messages.shift()!;
      expect(message.readUInt32BE(1)).toBe(message.length - 5);
      const part = WatchResponse.decode(Uint8Array.from(message.subarray(5)));
      events.push(...part.events);
      const fragment = events.length < response.events.length || response.fragment;
      expect({ ...part, events: part.events.length > 0 }).toEqual({ ...response, fragment, events: events.length > 0 });
    } while (events.length < response.events.length);
    expect(events).toEqual(response.events);
  }
  expect(messages).toEqual([]);
});

it("a compressed or damaged message is passed on as it is", () => {
  const compressed = framed(WatchResponse.encode({ events: eventsOf(Array(50).fill(20)) }), true);
  for (const message of [compressed, framed(Buffer.alloc(500, 0xff))]) expect(passed(message, 7)).toEqual([message]);
});

it("only a watch that asks for it gets fragments, and the member is not told", async () => {
  await using fake = await FakeServer.start();
  const events = eventsOf(Array(20).fill(300_000));
  const names: string[] = [];
  fake.onStream(Watch.methods.watch, (stream) => {
    names.push(...stream.metadata.keys());
    stream.send({ header, events });
    stream.end();
  });
  await using client = await connect({ endpoints: [fake.endpoint] });
  const counts = async (inFragments: boolean) => {
    const found: number[] = [];
    for await (const each of await client.duplex(Watch.methods.watch, { inFragments })) found.push(each.events.length);
    return found;
  };
  const cut = await counts(true);
  expect(cut.reduce((sum, each) => sum + each)).toBe(20);
  expect(Math.max(...cut)).toBeLessThan(6);
  expect(await counts(false)).toEqual([20]);
  expect(names.join()).not.toContain("fragment");
});
