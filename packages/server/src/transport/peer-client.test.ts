import { once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { PeerClient } from "./index.ts";

test("hashKv() gets etcd's hash from a member of 0.13.0, which has another for requests without a user agent", async () => {
  const server = http.createServer((request, response) => {
    const hash = request.headers["user-agent"] === undefined ? 666 : 123;
    response.end(JSON.stringify({ header: { revision: 9 }, hash, compact_revision: 5 }));
  });
  onTestFinished(() => void server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

  const answer = await new PeerClient({ timeoutMs: 60_000 }).hashKv(url, 0, "1", new AbortController().signal);

  expect(answer).toEqual({ currentRevision: 9, hash: 123, compactRevision: 5 });
});
