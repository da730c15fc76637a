import { once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { systemClock } from "../lib/clock.ts";
import { Prober } from "./probe.ts";

test("Prober times a round trip without the handshake, also after the peer has closed the connection", async () => {
  // On this clock a handshake takes 500 ms, and a request 2 ms.
  let nowMs = 0;
  let connections = 0;
  const server = http.createServer((_, response) => {
    nowMs += 2;
    response.end("{}");
  });
  server.on("connection", () => {
    nowMs += 500;
    connections++;
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  using prober = new Prober(Object.create(systemClock, { monotonicMs: { value: () => nowMs } }));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const timeouts = { dialTimeoutMs: 20_000, idleTimeoutMs: 20_000 };
  const measure = async () =>
    (await prober.measure({ url, path: "/", method: "GET", headers: {}, tls: undefined, ...timeouts })).rttMs;
  expect([await measure(), await measure(), connections]).toEqual([2, 2, 1]);
  server.closeAllConnections();
  expect([await measure(), connections]).toEqual([2, 2]);
  server.close();
});
