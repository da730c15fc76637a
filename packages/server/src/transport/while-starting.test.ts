import { once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { expect, it } from "vitest";
import { PeerClient, whileStarting } from "./index.ts";

it("a starting member says at once that it has no member list, and answers other requests once it runs", async () => {
  const started = Promise.withResolvers<Awaited<Parameters<typeof whileStarting>[0]>>();
  await using server = http.createServer(whileStarting(started.promise));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const urls = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`];
  const client = new PeerClient({ timeoutMs: 600_000 });
  const asked = client.isDowngradeEnabled(urls);
  await once(server, "request");
  expect(await client.members(urls)).toBeUndefined();
  started.resolve(async (_request, response) => void response.end("true"));
  expect(await asked).toBe(true);
});
