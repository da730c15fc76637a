// Renewals through the only endpoint, when its connection dies without a word, and when its member is merely slow.
import { once } from "node:events";
import net, { type AddressInfo } from "node:net";
import { expect, it, onTestFinished, vi } from "vitest";
import { connect } from "./index.ts";
import { machineNames } from "./net/index.ts";
import { FakeServer } from "./testing/fake-server.ts";
import { Lease } from "./wire/index.ts";

/** The member answers renewals only from its `firstAnswering` stream on. */
async function setUp(firstAnswering: number) {
  const fake = await FakeServer.start();
  let streams = 0;
  fake.on(Lease.methods.leaseLeases, () => ({}));
  fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
    if (++streams >= firstAnswering) stream.onRequest(({ id }) => stream.send({ id, ttl: 60 }));
  });
  const pairs: net.Socket[][] = [];
  const relay = net.createServer((near) => {
    const far = net.connect(fake.port, "127.0.0.1");
    near.pipe(far).pipe(near);
    pairs.push([near, far].map((socket) => socket.on("error", () => {})));
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");

  const client = await connect({ endpoints: `127.0.0.1:${(relay.address() as AddressInfo).port}`, keepAliveTimeMs: 0 });
  onTestFinished(() => {
    client.close();
    for (const socket of pairs.flat()) socket.destroy();
    relay.close();
    return fake.stop();
  });
  await client.lease.list();
  return { pairs, renew: () => client.lease.keepAlive(5n, { aliveMs: 30_000 }).next() };
}

it("a renewal takes a new connection if the present one is silent", async () => {
  const { pairs, renew } = await setUp(1);
  for (const socket of pairs.flat()) socket.unpipe();
  expect((await renew()).value).toMatchObject({ ttl: 60 });
  expect(pairs).toHaveLength(2);
});

it("a member that is merely slow gets no further connection", { tags: ["slow"] }, async () => {
  const { pairs, renew } = await setUp(4);
  expect((await renew()).value).toMatchObject({ ttl: 60 });
  expect(pairs).toHaveLength(1);
});

it("close() ends an attempt to connect, which would keep the process running", async () => {
  const frozen = net.createServer();
  await once(frozen.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void frozen.close());
  const accepted = once(frozen, "connection");
  const endpoints = `https://127.0.0.1:${(frozen.address() as AddressInfo).port}`;
  const client = await connect({ endpoints, tls: { skipVerify: true } });
  const renewal = client.lease.keepAlive(5n, { aliveMs: 30_000 }).next();
  const [socket] = (await accepted) as [net.Socket];
  await once(socket, "data");

  client.close();

  await once(socket, "close");
  expect(await renewal).toMatchObject({ done: true });
});

// Only Linux has a second loopback address without any setup.
it.runIf(process.platform === "linux")("a call outlives its endpoint after a race between two addresses", async () => {
  const [slow, other] = [net.createServer(), net.createServer()];
  await once(slow.listen(0, "127.0.0.1"), "listening");
  const { port } = slow.address() as AddressInfo;
  await once(other.listen(port, "127.0.0.2"), "listening");
  const accepted = Promise.all([once(slow, "connection"), once(other, "connection")]);
  const lookUp = vi.spyOn(machineNames, "addressesOf").mockResolvedValue(["127.0.0.1", "127.0.0.2"]);
  const fake = await FakeServer.start();
  const client = await connect({ endpoints: `localhost:${port}` });
  onTestFinished(() => {
    client.close();
    lookUp.mockRestore();
    for (const server of [slow, other]) server.close();
    return fake.stop();
  });
  let calls = 0;
  fake.on(Lease.methods.leaseLeases, () => {
    calls++;
    client.setEndpoints([`127.0.0.1:${fake.port}`]);
    return {};
  });

  const listed = client.lease.list();
  const [[winner], [loser]] = (await accepted) as [[net.Socket], [net.Socket]];
  await once(loser.resume().end(), "close");
  const far = net.connect(fake.port, "127.0.0.1").on("error", () => {});
  winner
    .on("error", () => {})
    .pipe(far)
    .pipe(winner);

  await listed;
  expect(calls).toBe(1);
});
