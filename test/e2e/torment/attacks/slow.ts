/** Clients that do not read large responses, and clients that send single bytes slowly. */
import { RangeRequest, WatchRequest } from "@etcd-ts/client/wire";
import { pause } from "../../harness/load.ts";
import { framed } from "../../harness/raw-grpc.ts";
import { type Attack, type Attacker, stored } from "../attacker.ts";

const HOLD_MS = 3_000;
const BYTE_INTERVAL_MS = 20;

/** Requests everything repeatedly without reading the responses. */
async function reader(attacker: Attacker): Promise<void> {
  const session = await attacker.session(attacker.port("client"));
  const watch = WatchRequest.encode({
    requestUnion: { kind: "createRequest", value: { ...stored, startRevision: 1 } },
  });
  for (let i = 0; i < 20; i++) {
    const isWatch = attacker.random.below(3) === 0;
    const path = isWatch ? "/etcdserverpb.Watch/Watch" : "/etcdserverpb.KV/Range";
    const stream = attacker.call(session, path, attacker.target.guestToken);
    stream.pause();
    stream.write(framed(isWatch ? watch : RangeRequest.encode(stored)));
    if (!isWatch) stream.end();
  }
  await pause(HOLD_MS);
}

async function writer(attacker: Attacker): Promise<void> {
  const socket = await attacker.open(attacker.port());
  const bytes = Buffer.from(
    `POST /v3/kv/put HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 1000\r\n\r\n${" ".repeat(999)}`,
  );
  for (let at = 0; at < HOLD_MS / BYTE_INTERVAL_MS && !socket.destroyed; at++) {
    socket.write(bytes.subarray(at, at + 1));
    await pause(BYTE_INTERVAL_MS);
  }
}

export const slow: Attack = {
  about: "clients that do not read their responses, or send byte by byte",
  cases: 60,
  parallel: 30,
  run: (attacker) => (attacker.random.below(3) === 0 ? reader(attacker) : writer(attacker)),
};
