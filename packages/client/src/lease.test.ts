import { afterEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { type CallOptions, type Client, Code, connect, LeaseClient, RpcError } from "./index.ts";
import { FakeServer } from "./testing/fake-server.ts";
import { EtcdError, Lease } from "./wire/index.ts";

const opened: AsyncDisposable[] = [];

afterEach(async () => {
  for (const each of opened.splice(0).reverse()) await each[Symbol.asyncDispose]();
});

async function pair(): Promise<{ client: Client; fake: FakeServer }> {
  const fake = await FakeServer.start();
  opened.push(fake);
  const client = await connect({ endpoints: [fake.endpoint] });
  opened.push(client);
  return { client, fake };
}

describe("lease", () => {
  it("grant(), revoke(), timeToLive() and list() pass their fields on", async () => {
    const { client, fake } = await pair();
    fake
      .on(Lease.methods.leaseGrant, ({ ttl, id }) => ({ ttl, id: id === 0n ? 77n : id }))
      .on(Lease.methods.leaseRevoke, ({ id }) => {
        if (id !== 77n) throw new EtcdError("LeaseNotFound");
        return {};
      })
      .on(Lease.methods.leaseTimeToLive, ({ id, keys }) => ({ id, ttl: 3, keys: keys ? [Buffer.from("k")] : [] }))
      .on(Lease.methods.leaseLeases, () => ({ leases: [{ id: -1n }] }));
    expect(await client.lease.grant(10)).toMatchObject({ id: 77n, ttl: 10 });
    expect((await client.lease.grant(10, { id: -5n })).id).toBe(-5n);
    await client.lease.revoke(77n);
    await expect(client.lease.revoke(78n)).rejects.toMatchObject({ kind: "LeaseNotFound" });
    expect((await client.lease.timeToLive(77n, { keys: true })).keys).toHaveLength(1);
    expect((await client.lease.list()).leases).toEqual([{ id: -1n }]);
  });

  it("keepAlive() yields each renewal and ends when the lease has expired", async () => {
    const { client, fake } = await pair();
    const ttls = [2, 2, 0];
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      stream.onRequest(({ id }) => stream.send({ id, ttl: ttls.shift() ?? 0 }));
    });
    const seen: number[] = [];
    for await (const { ttl } of client.lease.keepAlive(5n)) seen.push(ttl);
    expect(seen).toEqual([2, 2]);
  });

  it("keepAlive() asks a member without a leader to refuse its stream, so that the lease does not expire there", async () => {
    const { client, fake } = await pair();
    const asked: (string | undefined)[] = [];
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      asked.push(stream.metadata.get("hasleader"));
      stream.onRequest(({ id }) => stream.send({ id, ttl: 0 }));
    });
    await client.lease.keepAlive(5n)[Symbol.asyncIterator]().next();
    expect(asked).toEqual(["true"]);
  });

  it("leases share a stream; an expired lease does not affect the others", async () => {
    const { client, fake } = await pair();
    let streams = 0;
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      streams++;
      stream.onRequest(({ id }) => stream.send({ id, ttl: id === 1n ? 0 : 2 }));
    });
    const first = client.lease.keepAlive(1n)[Symbol.asyncIterator]();
    const second = client.lease.keepAlive(2n)[Symbol.asyncIterator]();
    const [one, two] = await Promise.all([first.next(), second.next()]);
    expect(one.done).toBe(true);
    expect(two.value?.ttl).toBe(2);
    expect((await second.next()).value?.ttl).toBe(2);
    await second.return?.();
    expect(streams).toBe(1);
  });

  it("keepAlive() works when called right after the only other keepAlive() has ended", async () => {
    const { client, fake } = await pair();
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      stream.onRequest(({ id }) => stream.send({ id, ttl: 9 }));
    });
    for (let id = 1n; id <= 5n; id++) {
      for await (const answer of client.lease.keepAlive(id)) {
        expect(answer.id).toBe(id);
        break;
      }
    }
  });

  it("keepAlive() renews on a new stream when one breaks", async () => {
    const { client, fake } = await pair();
    let streams = 0;
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      const isFirst = ++streams === 1;
      stream.onRequest(({ id }) => {
        if (isFirst) stream.end(new EtcdError("Stopped"));
        else stream.send({ id, ttl: 9 });
      });
    });
    const iterator = client.lease.keepAlive(5n)[Symbol.asyncIterator]();
    expect((await iterator.next()).value?.ttl).toBe(9);
    await iterator.return?.();
    expect(streams).toBe(2);
  });

  it("keepAlive() ends if no server could be reached for the lease's TTL", async () => {
    const { client, fake } = await pair();
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      stream.onRequest(({ id }) => {
        stream.send({ id, ttl: 1 });
        setImmediate(() => fake.stop());
      });
    });
    let renewals = 0;
    for await (const _ of client.lease.keepAlive(5n)) renewals++;
    expect(renewals).toBe(1);
  });

  it("keepAlive() throws the signal's reason, and ends without an error when the client closes", async () => {
    const { client, fake } = await pair();
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      stream.onRequest(({ id }) => stream.send({ id, ttl: 9 }));
    });
    const abort = new AbortController();
    const reason = new Error("enough");
    const aborted = (async () => {
      for await (const _ of client.lease.keepAlive(5n, { signal: abort.signal })) abort.abort(reason);
    })();
    await expect(aborted).rejects.toBe(reason);
    for await (const _ of client.lease.keepAlive(6n)) client.close();
  });

  it("keepAlive() throws the server's error", async () => {
    const { client, fake } = await pair();
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => stream.end(new EtcdError("PermissionDenied")));
    await expect(client.lease.keepAlive(5n).next()).rejects.toMatchObject({ kind: "PermissionDenied" });
  });

  it("keepAliveOnce() renews once, or throws if the lease does not exist", async () => {
    const { client, fake } = await pair();
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      stream.onRequest(({ id }) => stream.send({ id, ttl: id === 5n ? 9 : 0 }));
    });
    expect((await client.lease.keepAliveOnce(5n)).ttl).toBe(9);
    await expect(client.lease.keepAliveOnce(6n)).rejects.toMatchObject({ kind: "LeaseNotFound" });
  });

  it("keepAliveOnce() retries when the auth revision has changed", async () => {
    const { client, fake } = await pair();
    let streams = 0;
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => {
      if (++streams === 1) stream.end(new EtcdError("AuthOldRevision"));
      else stream.onRequest(({ id }) => stream.send({ id, ttl: 9 }));
    });
    expect((await client.lease.keepAliveOnce(5n)).ttl).toBe(9);
  });

  it("keepAliveOnce() counts its retries towards its timeout", async () => {
    const { client, fake } = await pair();
    fake.onStream(Lease.methods.leaseKeepAlive, (stream) => stream.end(new EtcdError("Timeout")));
    await expect(client.lease.keepAliveOnce(5n, { timeoutMs: 200 })).rejects.toMatchObject({
      details: "context deadline exceeded",
    });
  });

  it("keepAliveOnce() does not pause between retries beyond its timeout", async () => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const timeout = new RpcError(Code.DeadlineExceeded, "context deadline exceeded");
    const unavailable = {
      isStaleLogin: () => false,
      duplex: (_method: unknown, { timeoutMs = 0 }: CallOptions) =>
        Promise.reject(timeoutMs > 0 ? new EtcdError("Stopped") : timeout),
    };
    const onError = vi.fn();
    new LeaseClient(unavailable as unknown as Client).keepAliveOnce(5n, { timeoutMs: 700 }).catch(onError);
    await vi.advanceTimersByTimeAsync(699);
    expect(onError).not.toHaveBeenCalled();
    await vi.advanceTimersByTimeAsync(1);
    expect(onError).toHaveBeenCalledWith(timeout);
  });

  it("keepAliveOnce() fails after its timeout", async () => {
    const { client, fake } = await pair();
    fake.onStream(Lease.methods.leaseKeepAlive, () => {});
    await expect(client.lease.keepAliveOnce(5n, { timeoutMs: 50 })).rejects.toMatchObject({
      details: "context deadline exceeded",
    });
  });
});
