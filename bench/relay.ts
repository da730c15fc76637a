/** A link with a long round trip, and without a limit of bandwidth. */
import net from "node:net";

/** Returns a server that forwards each connection. Its first bytes wait a further round trip, in place of TCP's handshake. */
export function relayTo(target: net.NetConnectOpts, roundTripMs: number): net.Server {
  return net.createServer({ noDelay: true }, (near) => {
    const far = net.connect({ ...target, noDelay: true });
    for (const [from, to] of [
      [near, far],
      [far, near],
    ] as const) {
      from.on("data", (bytes) => setTimeout(() => to.write(bytes), roundTripMs / 2));
      from.on("close", () => setTimeout(() => to.end(), roundTripMs / 2));
      from.on("error", () => {});
    }
    near.pause();
    setTimeout(() => near.resume(), roundTripMs);
  });
}
