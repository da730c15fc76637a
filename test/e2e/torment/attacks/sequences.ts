/** Valid HTTP/1 requests in orders that no client uses: pipelined behind streams, around upgrades, with unread data. */
import { type Attack, type Attacker, BIG_KEY, stored } from "../attacker.ts";

const WEB_SOCKET = "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
/** More than the server buffers for a call. */
const SURPLUS = " ".repeat(100_000);

const base64 = (key: string | Buffer): string => Buffer.from(key).toString("base64");
const RANGE = JSON.stringify({ key: base64(BIG_KEY) });
const LISTING = JSON.stringify({ key: base64(stored.key), range_end: base64(stored.rangeEnd), limit: 2_000 });
const WATCH = JSON.stringify({ create_request: { key: base64(BIG_KEY) } });

/** Returns a WebSocket text frame with a mask of zeros. */
function textFrame(text: string): Buffer {
  const head = Buffer.from([0x81, 0xff, ...Array(12).fill(0)]);
  head.writeUInt32BE(text.length, 6);
  return Buffer.concat([head, Buffer.from(text)]);
}

function stepsOf(token: string): readonly (string | Buffer)[] {
  const get = (path: string, headers = "") =>
    `GET ${path} HTTP/1.1\r\nHost: a\r\nCookie: token=${token}\r\n${headers}\r\n`;
  const post = (path: string, body: string, headers = "") =>
    `POST ${path} HTTP/1.1\r\nHost: a\r\nAuthorization: ${token}\r\n${headers}Content-Length: ${body.length}\r\n\r\n${body}`;
  return [
    ...["/version", "/health", "/metrics"].map((path) => get(path)),
    ...["/version", "/metrics", "/v3/watch", "/v3/kv/range"].flatMap((path) => [
      get(path, `Connection: Upgrade\r\n${WEB_SOCKET}`),
      get(path, WEB_SOCKET),
    ]),
    get("/version", "Connection: Upgrade\r\nUpgrade: h2c\r\n"),
    get("/version", "Connection: close\r\n"),
    get("/", "Expect: x\r\n").repeat(300),
    "GET / HTTP/1.1\r\n\r\n".repeat(300),
    "CONNECT a:1 HTTP/1.1\r\nHost: a\r\n\r\n",
    ...[RANGE, LISTING, RANGE + SURPLUS].map((body) => post("/v3/kv/range", body)),
    post("/v3/kv/range", RANGE, "Expect: 100-continue\r\n"),
    ...[WATCH, WATCH, WATCH + SURPLUS].map((body) => post("/v3/watch", body)),
    post("/v3/election/observe", `{"name":"${base64(BIG_KEY)}"}${SURPLUS}`),
    ...[RANGE, WATCH, SURPLUS].map(textFrame),
  ];
}

async function run(attacker: Attacker): Promise<void> {
  const { random } = attacker;
  const steps = stepsOf(attacker.target.guestToken);
  const port = random.below(4) === 0 ? attacker.port() : attacker.port("client");
  const socket = await attacker.open(port);
  if (random.below(2) === 0) socket.resume();
  for (let count = 1 + random.below(4); count > 0; count--) {
    socket.write(random.pick(steps));
    if (random.below(2) === 0) await attacker.wait(20);
  }
  await attacker.wait(20);
  if (random.below(3) === 0) socket.end();
  await attacker.wait(40);
  if (!port.isTls && !socket.writableEnded && random.below(3) === 0) socket.resetAndDestroy();
}

export const sequences: Attack = {
  about: "valid HTTP/1 requests, streams and upgrades in any order on one connection",
  cases: 800,
  parallel: 6,
  run,
};
