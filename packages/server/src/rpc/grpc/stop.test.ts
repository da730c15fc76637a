import { once } from "node:events";
import http2 from "node:http2";
import { Code, KV } from "@etcd-ts/client/wire";
import { expect, it, onTestFinished } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { createRpcServer, OnePortListener, serve } from "../index.ts";
import { ARRIVAL_AT_STOP_MS } from "../limits.ts";

it("stop() answers a request that is still arriving, and ends one that has stalled", async () => {
  const clock = new VirtualClock();
  const answer = async () => ({});
  const handlers = { put: answer, range: answer, deleteRange: answer, txn: answer, compact: answer };
  const server = createRpcServer({
    services: [serve(KV, { ...handlers, rangeStream: async () => {} })],
    limits: { requestBytesMax: 1024, concurrentStreamsMax: 100 },
    keepAlive: { minTimeMs: 0, intervalMs: 0, timeoutMs: 0 },
    clock,
    logger: silentLogger,
    onFatal: () => {},
  });
  const port = await OnePortListener.bind({ url: "http://127.0.0.1:0", clock: systemClock, logger: silentLogger });
  await port.serve({ grpc: server });
  const session = http2.connect(`http://127.0.0.1:${port.port}`);
  onTestFinished(() => {
    session.destroy();
    port.destroy();
  });
  const begin = () =>
    session.request({ ":method": "POST", ":path": KV.methods.put.path, "content-type": "application/grpc" }).resume();
  const emptyMessage = Buffer.alloc(5);
  const arriving = begin();
  const stalled = begin();
  // The answer to a later call shows that the server has seen both.
  await once(begin().end(emptyMessage), "trailers");
  const stopped = server.stop(60_000);
  expect((await once(arriving.end(emptyMessage), "trailers"))[0]["grpc-status"]).toBe("0");
  clock.advance(ARRIVAL_AT_STOP_MS);
  expect((await once(stalled, "response"))[0]["grpc-status"]).toBe(`${Code.Unavailable}`);
  session.destroy();
  await stopped;
});
