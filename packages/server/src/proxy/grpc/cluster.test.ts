import { connect } from "@etcd-ts/client";
import { KV, Lease, Watch } from "@etcd-ts/client/wire";
import { expect, it, onTestFinished, vi } from "vitest";
import { FakeServer } from "../../../../client/src/testing/fake-server.ts";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { Registrations } from "./cluster.ts";

it("Registrations pauses for a second each time its watch of other proxies has ended", async () => {
  await using member = await FakeServer.start();
  let watches = 0;
  // The proxy's own registration stays pending, so that only the watch pauses.
  member.on(Lease.methods.leaseGrant, () => new Promise<never>(() => {}));
  member.on(KV.methods.range, () => ({ header: { revision: 10 } }));
  member.onStream(Watch.methods.watch, (stream) => {
    stream.onRequest(({ requestUnion }) => {
      if (requestUnion?.kind !== "createRequest") return;
      watches++;
      stream.send({ header: { revision: 10 }, created: true });
      stream.send({ header: { revision: 10 }, canceled: true, cancelReason: "etcdserver: permission denied" });
    });
  });
  await using keys = await connect({ endpoints: member.endpoint });
  const clock = new VirtualClock();
  const sleep = vi.spyOn(clock, "sleep");
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  const { signal } = stop;
  new Registrations({ prefix: "p", ttlSeconds: 5, address: "a:1", keys, clock, logger: silentLogger, signal });
  for (const round of [1, 2, 3]) {
    await expect.poll(() => sleep.mock.calls.length, { timeout: 10_000 }).toBe(round);
    expect(sleep).toHaveBeenLastCalledWith(1000, signal);
    expect(watches).toBe(round);
    clock.advance(1000);
  }
});
