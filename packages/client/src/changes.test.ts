import { expect, it, onTestFinished, vi } from "vitest";
import { connect } from "./index.ts";
import { FakeServer, Status } from "./testing/fake-server.ts";
import { KV, Watch } from "./wire/index.ts";

/** A member with one key. `breakStream` ends the open watch, so that it resumes with the changed `state`. */
async function start() {
  const fake = await FakeServer.start();
  const state = { revision: 10, memberId: 1n, raftTerm: 5, modRevision: 8 };
  const header = () => ({
    clusterId: 1n,
    memberId: state.memberId,
    revision: state.revision,
    raftTerm: state.raftTerm,
  });
  const starts: number[] = [];
  let breakStream = () => {};
  let reads = 0;
  fake.on(KV.methods.range, () => {
    reads++;
    return { header: header(), count: 1, kvs: [{ key: Buffer.from("k"), modRevision: state.modRevision }] };
  });
  fake.on(KV.methods.put, () => {
    state.revision++;
    return { header: header() };
  });
  fake.onStream(Watch.methods.watch, (stream) => {
    breakStream = () => stream.end();
    stream.onRequest(({ requestUnion }) => {
      if (requestUnion?.kind !== "createRequest") return;
      starts.push(requestUnion.value.startRevision);
      stream.send({ header: header(), created: true });
      if (starts.length > 1) stream.send({ header: header(), events: [{ kv: { modRevision: state.revision } }] });
    });
  });
  const client = await connect({ endpoints: fake.endpoint });
  onTestFinished(async () => {
    client.close();
    await fake[Symbol.asyncDispose]();
  });
  return { client, fake, state, starts, reads: () => reads, breakStream: () => breakStream() };
}

it("a watch begins at its call, and the client's next write waits for that", async () => {
  const { client, fake, state, starts } = await start();
  let answer = () => {};
  const answered = new Promise<void>((resolve) => {
    answer = resolve;
  });
  fake.on(KV.methods.range, async ({ serializable }) => {
    if (!serializable) await answered;
    return { header: { revision: state.revision } };
  });
  const changes = client.namespace("app/").watchAll("jobs/");
  const written = client.put("app/jobs/1", "");
  await expect(client.put("late", "", { timeoutMs: 1 })).rejects.toThrow("deadline exceeded");
  await client.get("k", { serializable: true });
  expect(state.revision).toBe(10);

  answer();
  await written;
  const first = changes.next();
  await vi.waitFor(() => expect(starts).toEqual([11]));
  await changes.return();
  expect(await first).toEqual({ done: true, value: undefined });
});

it("a write does not wait out an outage in which a watch was asked for", async () => {
  const { client, fake, state, starts } = await start();
  fake.on(KV.methods.range, () => {
    throw new Status(14, "etcdserver: request timed out");
  });
  const changes = client.watch("k");
  await expect(client.put("k", "")).rejects.toThrow("request timed out");
  expect(state.revision).toBe(10);

  fake.on(KV.methods.range, () => ({ header: { revision: state.revision } }));
  await client.put("k", "");
  void changes.next();
  await vi.waitFor(() => expect(starts).toEqual([11]));
  await changes.return();
});

it.each([
  ["an election", { raftTerm: 6 }, 50],
  ["a move to a member that reports an old term", { memberId: 2n, raftTerm: 2 }, 50],
  ["a restore that has lowered the term", { raftTerm: 2 }, "Restored"],
  ["a restore that has taken the key back", { modRevision: 3 }, "Restored"],
])("a quiet watch reconnects after %s", async (_name, change, expected) => {
  const { client, state, starts, reads, breakStream } = await start();
  const outcome = client
    .watch("k", { startRevision: 11 })
    .next()
    .then(
      ({ value }) => value?.revision,
      ({ kind }) => kind,
    );
  await vi.waitUntil(() => starts.length === 1 && reads() === 1);
  await client.get("k");
  Object.assign(state, change, { revision: 50 });
  breakStream();
  expect(await outcome).toBe(expected);
});

it.each([undefined, 11])(
  "watchAll() with the start revision %s makes the member count no keys",
  async (startRevision) => {
    const { client, fake, state, starts } = await start();
    const rangeEnds: number[] = [];
    fake.on(KV.methods.range, ({ rangeEnd }) => {
      rangeEnds.push(rangeEnd.length);
      return { header: { revision: state.revision } };
    });
    const changes = client.watchAll("devices/", { startRevision });
    void changes.next();
    await vi.waitUntil(() => starts.length === 1 && rangeEnds.length > 0);
    await changes.return();
    expect([starts, rangeEnds]).toEqual([[11], [0]]);
  },
);
