import { once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { expect, it } from "vitest";
import { PeerClient } from "./peer-client.ts";

// Only Linux answers on all of 127.0.0.0/8.
it.runIf(process.platform === "linux")("PeerClient connects from its local address", async () => {
  let source: string | undefined;
  await using server = http.createServer((request, response) => {
    source = request.socket.remoteAddress;
    response.end("false");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const client = new PeerClient({ localAddress: "127.0.0.2", timeoutMs: 60_000 });
  await client.isDowngradeEnabled([`http://127.0.0.1:${(server.address() as AddressInfo).port}`]);
  expect(source).toBe("127.0.0.2");
});
