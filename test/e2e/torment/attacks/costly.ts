/** Requests that are expensive for the member; about half of the unary gRPC callers do not wait for the response. */
import { PutRequest, RangeRequest, TxnRequest, WatchRequest } from "@etcd-ts/client/wire";
import { framed } from "../../harness/raw-grpc.ts";
import { answered, type Attack, type Attacker, endOf, HOSTILE_PREFIX, stored } from "../attacker.ts";

/** Makes many calls on one connection, then waits either for a moment or for their responses. */
async function calls(attacker: Attacker, method: string, count: number, message: Uint8Array): Promise<void> {
  const session = await attacker.session(attacker.port("client"));
  const frame = framed(message);
  const streams = Array.from({ length: count }, () => {
    const stream = attacker.call(session, `/etcdserverpb.${method}`, attacker.target.guestToken);
    stream.end(frame);
    return stream;
  });
  if (attacker.random.below(2) === 0) await attacker.wait(100);
  else await Promise.all(streams.map((stream) => endOf(stream, 2_000)));
}

const VARIANTS: readonly ((attacker: Attacker) => Promise<void>)[] = [
  async function sortedListings(attacker) {
    const sort = { sortOrder: 1 + attacker.random.below(2), sortTarget: attacker.random.below(5) };
    await calls(attacker, "KV/Range", 200, RangeRequest.encode({ ...stored, ...sort }));
  },

  async function transactionOfRanges(attacker) {
    const range = { request: { kind: "requestRange", value: stored } } as const;
    await calls(attacker, "KV/Txn", 1, TxnRequest.encode({ success: Array.from({ length: 128 }, () => range) }));
  },

  async function filteredListings(attacker) {
    const filters = { minModRevision: 2 ** 40, maxCreateRevision: 1 };
    await calls(attacker, "KV/Range", 200, RangeRequest.encode({ ...stored, ...filters }));
  },

  async function thousandsOfWatches(attacker) {
    const session = await attacker.session(attacker.port("client"));
    const stream = attacker.call(session, "/etcdserverpb.Watch/Watch", attacker.target.guestToken);
    const value = { ...stored, startRevision: 1, prevKv: true };
    const create = framed(WatchRequest.encode({ requestUnion: { kind: "createRequest", value } }));
    stream.write(Buffer.concat(Array.from({ length: 2_000 }, () => create)));
    await endOf(stream, 1_000);
  },

  async function bigJson(attacker) {
    const megabytes = 1 + attacker.random.below(16);
    const body = `{"key":"YQ==","value":"${"QUFB".repeat(megabytes * 250_000)}"}`;
    const socket = await attacker.open(attacker.port("client"));
    socket.write(`POST /v3/kv/put HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
    await answered(socket, attacker.target.responseTimeoutMs, `a JSON body of ${megabytes} MB`);
  },
];

export const costly: Attack = {
  about: "sorted listings, transactions of listings, thousands of watches, big bodies",
  cases: 3 * VARIANTS.length,
  parallel: 1,
  run: (attacker) => (VARIANTS[attacker.seed % VARIANTS.length] as (typeof VARIANTS)[number])(attacker),
};

export const bigValues: Attack = {
  about: "many puts of the largest values at once, which every member must store before later writes",
  cases: 3,
  parallel: 1,
  delaysWrites: true,
  run: async (attacker) => {
    const value = Buffer.alloc(1_400_000, "v");
    await calls(attacker, "KV/Put", 20, PutRequest.encode({ key: Buffer.from(`${HOSTILE_PREFIX}huge`), value }));
  },
};
