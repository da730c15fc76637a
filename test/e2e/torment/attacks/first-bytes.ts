/**
 * Sends every prefix of every protocol's first bytes to every port, then goes silent, disconnects, or sends the
 * remaining bytes after a short pause.
 */
import { once } from "node:events";
import { Duplex } from "node:stream";
import tls from "node:tls";
import { pause } from "../../harness/load.ts";
import { answered, type Attack, type Attacker, type Port } from "../attacker.ts";

/** Returns the ClientHello of Node's TLS client. */
function clientHello(): Promise<Buffer> {
  return new Promise((resolve) => {
    const socket = new Duplex({ read() {}, write: (chunk: Buffer) => resolve(chunk) });
    tls.connect({ socket, ALPNProtocols: ["h2"] }).on("error", () => {});
  });
}

const openings = (async () => [
  { name: "GET", bytes: Buffer.from("GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n") },
  {
    name: "POST",
    bytes: Buffer.from(
      "POST /v3/kv/range HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 14\r\n\r\n" + '{"key":"YQ=="}',
    ),
  },
  { name: "HTTP/2", bytes: Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", "latin1") },
  { name: "TLS", bytes: await clientHello() },
])();

/** Long enough for the member to read the first part separately. */
const BETWEEN_PARTS_MS = 2;

async function run(attacker: Attacker): Promise<void> {
  const { seed, target } = attacker;
  const all = await openings;
  // The seeds enumerate all truncations of all openings on all ports.
  const port = target.ports[seed % target.ports.length] as Port;
  let cut = Math.floor(seed / target.ports.length) % all.reduce((sum, { bytes }) => sum + bytes.length, 0);
  const { name, bytes } = all.find(({ bytes }) => {
    if (cut < bytes.length) return true;
    cut -= bytes.length;
    return false;
  }) as (typeof all)[number];
  const first = bytes.subarray(0, cut);

  const silent = await attacker.dial(port);
  silent.write(first);
  const gone = await attacker.dial(port);
  gone.end(first);
  gone.resume();
  const reset = await attacker.dial(port);
  reset.write(first, () => reset.resetAndDestroy());

  const slow = await attacker.dial(port);
  slow.setNoDelay(true);
  slow.write(first);
  await pause(BETWEEN_PARTS_MS);
  slow.write(bytes.subarray(cut));
  const where = `${port.role} port${port.isTls ? " with TLS" : ""}`;
  await answered(slow, target.responseTimeoutMs, `${name} split after ${cut} bytes on the ${where}`);
  if (!reset.closed) await once(reset, "close");
}

export const firstBytes: Attack = {
  about: "every prefix of the first bytes of HTTP/1, HTTP/2 and TLS on every port",
  cases: 600,
  parallel: 8,
  run,
};
