/** Hundreds of open connections that all send many requests at the same moment, without a login. */
import type { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { type Attack, type Attacker, answered } from "../attacker.ts";

const HOLD_MAX_MS = 1_000;
const REQUEST = "GET /version HTTP/1.1\r\nHost: a\r\n\r\n";

interface Crowd {
  readonly isTls: boolean;
  readonly connections: number;
  /** What each connection sends. Over TLS, each write is a record. */
  readonly writes: readonly string[];
}

const CROWDS: readonly Crowd[] = [
  { isTls: false, connections: 500, writes: ["GET /health HTTP/1.1\r\nHost: a\r\n\r\n".repeat(200)] },
  // These requests have no Host header, so Node's HTTP server answers them itself.
  { isTls: false, connections: 200, writes: ["GET / HTTP/1.1\r\n\r\n".repeat(3_000)] },
  {
    isTls: false,
    connections: 200,
    writes: [
      `POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n${"1\r\n \r\n".repeat(5_000)}`,
    ],
  },
  { isTls: true, connections: 50, writes: [REQUEST.repeat(500)] },
  { isTls: true, connections: 50, writes: [...REQUEST.repeat(10)] },
];

async function run(attacker: Attacker): Promise<void> {
  const { isTls, connections, writes } = CROWDS[attacker.seed % CROWDS.length] as Crowd;
  const port = attacker.random.pick(attacker.target.ports.filter((candidate) => candidate.isTls === isTls));
  const sockets: Socket[] = [];
  while (sockets.length < connections) {
    const socket = await attacker.open(port);
    socket.write(REQUEST);
    await answered(socket, attacker.target.responseTimeoutMs, "the first request");
    sockets.push(socket);
  }
  for (const text of writes) {
    for (const socket of sockets) socket.write(text);
    await nextTurn();
  }
  await attacker.wait(HOLD_MAX_MS);
}

export const crowds: Attack = {
  about: "hundreds of connections that send pipelined requests, tiny chunks or tiny TLS records at once",
  cases: CROWDS.length,
  parallel: 1,
  run,
};
