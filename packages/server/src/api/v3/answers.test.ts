import { LeaseTimeToLiveResponse } from "@etcd-ts/client/wire";
import { expect, it, vi } from "vitest";
import type { EtcdServer } from "../../etcdserver/index.ts";
import { StreamedMessage } from "../../rpc/index.ts";
import { encodeList } from "./answers.ts";

it("encodeList() spreads a long list over event-loop turns, and produces the same bytes as encode()", async () => {
  const nextTurn = vi.fn(async () => {});
  const server = { reads: { nextTurn } } as unknown as EtcdServer;
  const head = { id: 7n, ttl: 3 };
  const keys = Array.from({ length: 40 }, (_, i) => Buffer.alloc(100_000, i));
  const list = {
    head: LeaseTimeToLiveResponse.encode(head),
    items: keys,
    bytesOf: (key: Buffer) => key.length,
    encode: (some: Buffer[]) => LeaseTimeToLiveResponse.encode({ keys: some }),
  };
  const message = await encodeList(server, {}, list);
  expect(nextTurn.mock.calls.length).toBeGreaterThan(10);
  const parts = message instanceof StreamedMessage ? [...message.pieces()].flat() : [];
  expect(Buffer.concat(parts).equals(LeaseTimeToLiveResponse.encode({ ...head, keys }))).toBe(true);
});
