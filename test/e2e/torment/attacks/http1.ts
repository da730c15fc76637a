/**
 * HTTP requests generated from a grammar: unusual methods, targets, headers and bodies. HTTP/1 requests are sent in
 * pieces, and some are damaged.
 */
import { FrameType, PREFACE } from "../../../../packages/server/src/rpc/http2/frames.ts";
import { encodeStateless } from "../../../../packages/server/src/rpc/http2/hpack.ts";
import { frame } from "../../../../packages/server/src/rpc/testing/fuzz.ts";
import type { Random } from "../../harness/traffic.ts";
import { type Attack, type Attacker, endOf } from "../attacker.ts";
import { mutate } from "../mutation.ts";

const END_STREAM = 1;
const END_HEADERS = 4;

const METHODS = ["GET", "GET", "GET", "POST", "HEAD", "OPTIONS", "PUT", "DELETE", "CONNECT", "TRACE", "get", "PRI", ""];
const TARGET_PARTS = [
  ...["/", "/", "//", "\\", "http://", "https://a:b@", "*", "%", "%2e", "..", "?", "#", "[", "]", "@", ":", "\t", "\0"],
  ...["\xe9", "health", "metrics", "version", "livez", "readyz?verbose", "v3/kv/range", "v3/watch", "v3beta/kv/put"],
  ...[
    "members",
    "members/promote/",
    "members/hashkv",
    "leases",
    "leases/internal",
    "raft",
    "raft/snapshot",
    "99999999",
  ],
  ...["raft/stream/message/1", "raft/stream/msgapp/ffffffffffffffff", "debug/vars", "debug/pprof/", "x".repeat(20_000)],
];
const HEADERS = [
  ...["Content-Length: 0", "Content-Length: -1", "Content-Length: 99999999999999999999", "Content-Length: 5"],
  ...["Transfer-Encoding: chunked", "Transfer-Encoding: gzip, chunked", "Transfer-Encoding: x", "Expect: 100-continue"],
  ...[
    "Upgrade: websocket",
    "Upgrade: h2c",
    "HTTP2-Settings: AAMAAABkAAQAAP__",
    "Connection: Upgrade",
    "Connection: close",
  ],
  ...["Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Protocol: bearer, x"],
  ...[
    "Host: [",
    "Host: a b",
    "Host:",
    "Host: evil.example:99999",
    "Origin: null",
    "Accept-Encoding: gzip;q=x",
    "Range: bytes=-",
  ],
  ...[
    "X-Etcd-Cluster-ID: 0",
    "X-Server-From: zz",
    "X-Raft-To: 0",
    "X-PeerURLs: http://[,//",
    "X-Server-Version: a.b.c",
  ],
  ...[
    "Authorization: Bearer",
    "Grpc-Metadata-Token: \xff",
    "Grpc-Timeout: 99999999999S",
    "Content-Type: application/grpc",
  ],
  ...[" folded", "no colon", ": no name", "Cookie: " + "c".repeat(9_000)],
];
const BODIES = [
  "",
  "{}",
  '{"key":"YQ=="}',
  "5\r\nhello\r\n0\r\n\r\n",
  "fffffffffffffff\r\nx",
  "-1\r\n",
  "0\r\nT: x\r\n\r\n",
  "\0\0",
];

const some = (random: Random, from: readonly string[], max: number): string[] =>
  Array.from({ length: random.below(max + 1) }, () => random.pick(from));

const someTarget = (random: Random): string =>
  `${random.below(8) === 0 ? "" : "/"}${some(random, TARGET_PARTS, 3).join("")}`;

async function overHttp1(attacker: Attacker): Promise<void> {
  const { random } = attacker;
  const socket = await attacker.open(attacker.port());
  for (let request = 0; request <= random.below(3) && !socket.destroyed; request++) {
    const version = random.below(10) === 0 ? random.pick(["HTTP/1.0", "HTTP/9.9", "HTTP/", ""]) : "HTTP/1.1";
    const first = `${random.pick(METHODS)} ${someTarget(random)} ${version}`;
    const head = [first, "Host: 127.0.0.1", ...some(random, HEADERS, 4)].join("\r\n");
    const whole = Buffer.from(`${head}\r\n\r\n${random.pick(BODIES)}`, "latin1");
    const bytes = random.below(3) === 0 ? mutate(random, whole, 1 + random.below(3)) : whole;
    const cut = random.below(bytes.length + 1);
    socket.write(bytes.subarray(0, cut));
    await attacker.wait(3);
    socket.write(bytes.subarray(cut));
  }
  await endOf(socket, 5 + random.below(20));
}

export const http1: Attack = {
  about: "generated and mutated HTTP/1 requests",
  cases: 1_500,
  parallel: 16,
  run: overHttp1,
};

/** Encodes the request by hand, because Node's client rejects many of these inputs and crashes on some others. */
async function overHttp2(attacker: Attacker): Promise<void> {
  const { random } = attacker;
  const socket = await attacker.open(attacker.port(), "h2");
  const frames = [PREFACE, frame(FrameType.Settings, 0, 0, Buffer.alloc(0))];
  for (let id = 1; id <= 1 + 2 * random.below(5); id += 2) {
    const fields = some(random, HEADERS, 3).flatMap((line) => {
      const [name = "", value = ""] = line.split(": ");
      return [random.below(10) === 0 ? name : name.toLowerCase(), value];
    });
    const first = [":method", random.pick(METHODS), ":scheme", "http", ":path", someTarget(random)];
    const flags = random.pick([END_HEADERS, END_HEADERS, END_HEADERS | END_STREAM]);
    frames.push(
      frame(FrameType.Headers, flags, id, encodeStateless([...first, ":authority", "127.0.0.1", ...fields])),
      frame(FrameType.Data, random.below(4) > 0 ? END_STREAM : 0, id, Buffer.from(random.pick(BODIES))),
    );
  }
  socket.write(Buffer.concat(frames));
  await endOf(socket, 5 + random.below(30));
}

export const requestsOverHttp2: Attack = {
  about: "generated HTTP requests over HTTP/2",
  cases: 600,
  parallel: 8,
  run: overHttp2,
};
