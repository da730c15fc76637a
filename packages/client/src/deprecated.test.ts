import { expect, it } from "vitest";
import { connect, EtcdError, toText, watchInit } from "./index.ts";
import { FakeServer } from "./testing/fake-server.ts";
import { Auth, Watch } from "./wire/index.ts";

it("client.watch() yields responses for requests, and changes for a key", async () => {
  await using fake = await FakeServer.start();
  fake.onStream(Watch.methods.watch, (stream) => {
    stream.onRequest(({ requestUnion }) => {
      if (requestUnion?.kind !== "createRequest") return;
      stream.send({ created: true });
      stream.send({ events: [{ kv: { key: requestUnion.value.key, modRevision: 7 } }] });
    });
  });
  await using client = await connect({ endpoints: fake.endpoint });
  const first = async <T>(items: AsyncIterable<T>) => {
    for await (const item of items) return item;
    throw new Error("the watch has ended");
  };
  for (const requests of [watchInit("a"), [watchInit("a")]]) {
    expect((await first(client.watch(requests))).events.map(({ kv }) => toText(kv!.key))).toEqual(["a"]);
  }
  for (const key of ["b", Buffer.from("b")]) {
    expect(await first(client.watch(key))).toMatchObject({ key: "b", revision: 7 });
  }
});

it("isTokenError() tells when login() helps", async () => {
  await using fake = await FakeServer.start();
  let logins = 0;
  fake.on(Auth.methods.authenticate, () => ({ token: `token.${++logins}` }));
  await using client = await connect({ endpoints: fake.endpoint, username: "u", password: "p" });
  expect(client.isTokenError(new EtcdError("InvalidAuthToken"))).toBe(true);
  expect(client.isTokenError(new EtcdError("PermissionDenied"))).toBe(false);
  await client.login();
  expect(logins).toBe(2);
});
