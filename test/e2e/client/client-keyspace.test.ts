/** Tests what the client library builds on etcd's calls: typed reads, namespaces, transactions, caches and locks. */
import { createHmac } from "node:crypto";
import fs from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { type Cache, type Client, ConflictError, connect, putOp, toText } from "@etcd-ts/client";
import { Network } from "../harness/network.ts";
import { freePort, Member, temporaryFolder, until } from "../harness/processes.ts";
import { TestCluster, threeOfOurs } from "../harness/test-cluster.ts";

const folder = temporaryFolder("keyspace");
let member: Member;
let client: Client;

beforeAll(async () => {
  member = await Member.start({ dataDir: `${folder.path}/data` });
  client = await connect({ endpoints: member.endpoint });
});

afterAll(async () => {
  client?.close();
  await member?.kill();
  folder[Symbol.dispose]();
});

const NOT_UTF8 = Uint8Array.of(0x66, 0xff, 0x00);

describe("typed reads", () => {
  it("get() converts the value, and returns null for a missing key", async () => {
    await client.put("get/text", "grün");
    await client.put("get/number", 41.5);
    await client.put("get/json", JSON.stringify({ a: [1, null] }));
    expect(await client.get("get/text").string()).toBe("grün");
    expect(await client.get("get/number").number()).toBe(41.5);
    expect(await client.get("get/json").json<{ a: unknown[] }>()).toEqual({ a: [1, null] });
    expect(toText((await client.get("get/text").bytes()) as Uint8Array)).toBe("grün");
    expect(await client.get("get/none")).toBeNull();
    expect(await client.get("get/none").json()).toBeNull();
    const entry = await client.get("get/text");
    expect([entry?.key, entry?.version, entry?.lease]).toEqual(["get/text", 1, 0n]);
  });

  it("get() refuses values that it cannot convert without a loss", async () => {
    await client.put("bad/bytes", NOT_UTF8);
    await client.put("bad/empty", "");
    expect(await client.get("bad/bytes").bytes()).toEqual(NOT_UTF8);
    await expect(client.get("bad/bytes").string()).rejects.toThrow('the value of "bad/bytes" is not UTF-8');
    await expect(client.get("bad/bytes").json()).rejects.toThrow("is not UTF-8");
    await expect(client.get("bad/empty").number()).rejects.toThrow('the value of "bad/empty" is not a number');
    await expect(client.get("bad/empty").json()).rejects.toThrow('the value of "bad/empty" is not JSON');
    await expect(client.put("bad/object", {} as string)).rejects.toThrow(TypeError);
    await expect(client.put("bad/object", Number("x"))).rejects.toThrow(TypeError);
    await expect(client.put("bad/object", undefined as unknown as string)).rejects.toThrow(TypeError);
    expect(await client.get("bad/object")).toBeNull();
  });

  it("getAll() returns maps, and entries in the order of their keys", async () => {
    for (const [key, value] of Object.entries({ b: 2, a: 1, "b/c": 3 })) await client.put(`all/${key}`, value);
    await client.put("all", "not below the prefix");
    const all = client.getAll("all/");
    expect([...(await all.numbers())]).toEqual([
      ["all/a", 1],
      ["all/b", 2],
      ["all/b/c", 3],
    ]);
    expect((await all.strings()).get("all/b")).toBe("2");
    expect((await all.json()).get("all/b")).toBe(2);
    expect(await client.getAll("all/", { limit: 2 }).keys()).toEqual(["all/a", "all/b"]);
    expect([await all.count(), await client.getAll("none/").count()]).toEqual([3, 0]);
    const seen: string[] = [];
    for await (const entry of all) seen.push(entry.key);
    expect(seen).toEqual(["all/a", "all/b", "all/b/c"]);
  });

  it("getAll() reads more than one page at one revision", async () => {
    const keys = Array.from({ length: 300 }, (_, i) => `pages/${String(i).padStart(3, "0")}`);
    for (let i = 0; i < keys.length; i += 100) {
      const puts = keys.slice(i, i + 100).map((key) => putOp(key, "old"));
      await client.kv
        .txn()
        .then(...puts)
        .commit();
    }
    const values: string[] = [];
    for await (const entry of client.getAll("pages/")) {
      if (values.length === 0) await client.put("pages/299", "new");
      values.push(entry.string());
    }
    expect(values).toEqual(keys.map(() => "old"));
    expect(await client.deleteAll("pages/")).toBe(300);
  });

  it("a key that is not UTF-8 is read by its bytes and never turned into another key", async () => {
    const odd = Uint8Array.of(...Buffer.from("odd/"), ...NOT_UTF8);
    await client.put(odd, "1");
    await expect(client.getAll("odd/").strings()).rejects.toThrow("is not UTF-8; use its bytes");
    for await (const entry of client.getAll("odd/")) expect(entry.keyBytes).toEqual(odd);
    expect(await client.delete(odd)).toBe(true);
  });
});

describe("conditional writes", () => {
  it("put() and delete() write only if the key has not changed since it was read", async () => {
    const before = await client.get("if/a");
    const first = await client.put("if/a", "1", { ifUnchanged: before });
    await expect(client.put("if/a", "2", { ifUnchanged: before })).rejects.toThrow(ConflictError);
    const second = await client.put("if/a", "2", { ifUnchanged: first });
    await expect(client.delete("if/a", { ifUnchanged: first })).rejects.toThrow('"if/a" has changed since it was read');
    expect(await client.get("if/a").string()).toBe("2");
    expect(await client.delete("if/a", { ifUnchanged: second })).toBe(true);
    expect(await client.delete("if/a")).toBe(false);
    expect(await client.delete("if/a", { ifUnchanged: null })).toBe(false);
  });

  it("a key that was deleted and created again counts as changed", async () => {
    await client.put("if/b", "same");
    const entry = await client.get("if/b");
    await client.delete("if/b");
    await client.put("if/b", "same");
    await expect(client.put("if/b", "new", { ifUnchanged: entry })).rejects.toThrow(ConflictError);
    // An entry that is undefined by mistake must not disable the condition.
    const lost = { ifUnchanged: undefined } as unknown as { ifUnchanged: null };
    await expect(client.put("if/b", "new", lost)).rejects.toThrow(ConflictError);
  });
});

describe("namespace()", () => {
  it("prefixes the keys of every call, and leaves keys outside the prefix alone", async () => {
    const around = ["ns", "ns/", "ns0", "nr", "ns/a"];
    for (const key of around) await client.put(key, "outside");
    const ns = client.namespace("ns/").namespace("b/");
    await ns.put("a", "1");
    await ns.put("b", "2", { ifUnchanged: null });
    expect(await client.get("ns/b/a").string()).toBe("1");
    expect([...(await ns.getAll("").strings())]).toEqual([
      ["a", "1"],
      ["b", "2"],
    ]);
    await expect(ns.get("")).rejects.toMatchObject({ kind: "EmptyKey" });
    await expect(ns.put("", "x")).rejects.toMatchObject({ kind: "EmptyKey" });
    const { kvs } = await ns.kv.get("b", { fromKey: true });
    expect(kvs.map((kv) => toText(kv.key))).toEqual(["b"]);
    const { prevKvs } = await ns.kv.delete("a", { prevKv: true });
    expect(prevKvs.map((kv) => toText(kv.key))).toEqual(["a"]);
    expect(await ns.deleteAll("")).toBe(1);
    for (const key of around) expect(await client.get(key).string(), key).toBe("outside");
  });

  it("works for transactions, watches, caches and locks", async () => {
    const ns = client.namespace("space/");
    const { modRevision } = await ns.put("a", "1");
    await client.put("space", "outside");
    await client.put("space0", "outside");
    await using cache = await ns.cache("");
    await ns.transaction(async (txn) => txn.put("b", `${await txn.get("a").string()}2`));
    const seen: unknown[] = [];
    for await (const { key, entry, previous } of ns.watchAll("", { startRevision: modRevision })) {
      seen.push([key, entry?.string(), previous]);
      if (seen.length === 2) break;
    }
    expect(seen).toEqual([
      ["a", "1", null],
      ["b", "12", null],
    ]);
    await until("the cache has both", () => cache.size === 2);
    expect(cache.get("b")?.key).toBe("b");
    const keys = await ns.lock("l").do(async (lock) => {
      const { succeeded } = await ns.kv.txn().if(lock.heldCondition()).then(putOp("guarded", "yes")).commit();
      expect(succeeded).toBe(true);
      return client.getAll("space/l/").keys();
    });
    expect(keys).toHaveLength(1);
    expect(await client.getAll("space/l/").count()).toBe(0);
  });

  it("an open-ended range in a raw watch stays inside the namespace", async () => {
    const ns = client.namespace("raw/");
    const watcher = ns.kv.watch({ rangeEnd: Uint8Array.of(0) }, { createdNotify: true });
    for await (const { created, events } of watcher) {
      if (created) {
        await client.put("raw", "outside");
        await client.put("zzz", "outside");
        await client.put("raw/a", "inside");
      } else {
        expect(events.map((event) => toText(event.kv?.key ?? new Uint8Array()))).toEqual(["a"]);
        break;
      }
    }
  });
});

describe("transaction()", () => {
  it("counts correctly with many writers", async () => {
    const add = () =>
      client.transaction(async (txn) => {
        const count = ((await txn.get("txn/count").number()) ?? 0) + 1;
        txn.put("txn/count", count);
        return count;
      });
    const results = await Promise.all(Array.from({ length: 25 }, add));
    expect(results.toSorted((a, b) => a - b)).toEqual(Array.from({ length: 25 }, (_, i) => i + 1));
    expect(await client.get("txn/count").number()).toBe(25);
  });

  it("reads all keys at one revision, sees its own writes, and repeats after a conflict", async () => {
    await client.put("txn/a", "1");
    await client.put("txn/b", "1");
    let attempts = 0;
    const seen = await client.transaction(async (txn) => {
      const a = await txn.get("txn/a").string();
      if (++attempts === 1) {
        await client.put("txn/a", "2");
        await client.put("txn/b", "2");
      }
      const b = await txn.get("txn/b").string();
      txn.put("txn/c", `${a}${b}`);
      txn.delete("txn/a");
      return [a, b, await txn.get("txn/c").string(), await txn.get("txn/a")];
    });
    expect([attempts, seen]).toEqual([2, ["2", "2", "22", null]]);
    expect(await client.getAll("txn/").keys()).toEqual(["txn/b", "txn/c", "txn/count"]);
  });

  it("notices that a missing key was created, and writes nothing if the work throws", async () => {
    let attempts = 0;
    await client.transaction(async (txn) => {
      if ((await txn.get("txn/new")) === null && ++attempts === 1) await client.put("txn/new", "theirs");
      txn.put("txn/seen", (await txn.get("txn/new").string()) ?? "none");
    });
    expect([attempts, await client.get("txn/seen").string()]).toEqual([1, "theirs"]);
    const failing = client.transaction((txn) => {
      txn.put("txn/seen", "wrong");
      throw new Error("sold out");
    });
    await expect(failing).rejects.toThrow("sold out");
    expect(await client.get("txn/seen").string()).toBe("theirs");
  });

  it("starts again if its revision is compacted between two reads", async () => {
    let attempts = 0;
    const seen = await client.transaction(async (txn) => {
      await txn.get("txn/b");
      if (++attempts === 1) await client.kv.compact((await client.put("txn/b", "3")).modRevision);
      return txn.get("txn/b").string();
    });
    expect([attempts, seen]).toEqual([2, "3"]);
  });

  it("stops retrying at its time limit or when its signal aborts", async () => {
    const work = async (txn: Parameters<Parameters<Client["transaction"]>[0]>[0]) => {
      await txn.get("txn/hot");
      await client.put("txn/hot", "again");
      txn.put("txn/hot", "mine");
    };
    await expect(client.transaction(work, { timeoutMs: 200 })).rejects.toMatchObject({ code: 4 });
    await expect(client.transaction(work, { signal: AbortSignal.timeout(200) })).rejects.toThrow(/timeout/);
    expect(await client.get("txn/hot").string()).toBe("again");
  });
});

/** A client whose connections to the member can be cut. */
async function behindNetwork() {
  const network = new Network();
  const port = await freePort();
  await network.listen("member", port, Number(member.endpoint.split(":")[1]));
  const own = await connect({ endpoints: `127.0.0.1:${port}` });
  return {
    client: own,
    cut: () => network.isolate("member", [], "reset"),
    heal: () => network.heal(),
    [Symbol.dispose]() {
      own.close();
      network.close();
    },
  };
}

const contents = (cache: Cache) => Object.fromEntries([...cache].map((entry) => [entry.key, entry.string()]));

describe("cache()", () => {
  it("follows all changes below its prefix, and yields the cache after each change", async () => {
    await client.put("cache/a", "1");
    await client.put("cache0", "outside");
    await using cache = await client.cache("cache/");
    expect(contents(cache)).toEqual({ "cache/a": "1" });
    expect([cache.get("cache/a")?.number(), cache.get("cache0"), cache.size]).toEqual([1, null, 1]);
    const states: unknown[] = [];
    for await (const now of cache) {
      states.push(contents(now));
      if (states.length === 1) {
        await client.transaction((txn) => {
          txn.put("cache/b", "2");
          txn.delete("cache/a");
        });
      } else if (states.length === 2) await client.deleteAll("cache/");
      else break;
    }
    expect(states).toEqual([{ "cache/a": "1" }, { "cache/b": "2" }, {}]);
  });

  it("loads again if the changes that it missed while disconnected have been compacted", async () => {
    using remote = await behindNetwork();
    await client.put("gap/changed", "1");
    await client.put("gap/deleted", "1");
    await using cache = await remote.client.cache("gap/");
    remote.cut();
    await client.put("gap/changed", "2");
    await client.delete("gap/deleted");
    const { modRevision } = await client.put("gap/new", "2");
    await client.kv.compact(modRevision);
    expect(contents(cache)).toEqual({ "gap/changed": "1", "gap/deleted": "1" });
    remote.heal();
    await until("the cache is up to date", () => cache.revision >= modRevision);
    expect(contents(cache)).toEqual({ "gap/changed": "2", "gap/new": "2" });
    await client.put("gap/new", "3");
    await until("the cache follows again", () => cache.get("gap/new")?.string() === "3");
  });

  it("continues after the member was killed and started again", async () => {
    const dataDir = `${folder.path}/restarted`;
    const first = await Member.start({ dataDir });
    await using own = await connect({ endpoints: first.endpoint });
    await own.put("r/a", "1");
    await using cache = await own.cache("r/");
    await first.kill();
    await using _second = await Member.start({ dataDir, clientPort: Number(first.endpoint.split(":")[1]) });
    await own.put("r/b", "2");
    await until("the new key is there", () => cache.size === 2);
    expect(contents(cache)).toEqual({ "r/a": "1", "r/b": "2" });
  });

  it("switches to another member if its member is cut off from the cluster", async () => {
    await using cluster = await TestCluster.start({
      bins: threeOfOurs,
      hasProxies: true,
      heartbeatMs: 50,
      electionMs: 500,
    });
    const [lonely, ...others] = cluster.slots.map(({ endpoint }) => endpoint);
    await using reader = await connect({ endpoints: lonely });
    await reader.put("c/a", "1");
    await using cache = await reader.cache("c/");
    reader.setEndpoints([lonely as string, ...others]);
    const names = cluster.slots.map(({ name }) => name);
    cluster.network.isolate(names[0] as string, names, "hold");
    await using writer = await connect({ endpoints: others });
    await until("the others have a leader", () => writer.put("c/a", "2", { timeoutMs: 2_000 }));
    await until("the cache has the new value", () => cache.get("c/a")?.string() === "2");
  });

  it("throws instead of returning old values after it has ended", async () => {
    await client.put("end/a", "1");
    const closed = await client.cache("end/");
    const ended = (async () => {
      for await (const _ of closed) closed.close();
    })();
    await ended;
    expect(() => closed.get("end/a")).toThrow("the cache is closed");

    const abort = new AbortController();
    const aborted = await client.cache("end/", { signal: abort.signal });
    const waiting = (async () => {
      for await (const _ of aborted) abort.abort(new Error("enough"));
    })();
    await expect(waiting).rejects.toThrow("enough");
    expect(() => [...aborted]).toThrow("enough");
    await expect(client.cache("end/", { signal: abort.signal })).rejects.toThrow("enough");
  });
});

describe("lock()", () => {
  it("runs one holder at a time, and releases when the work ends or throws", async () => {
    let running = 0;
    const work = async () => {
      expect(++running).toBe(1);
      await client.get("lock/anything");
      running--;
    };
    await Promise.all(Array.from({ length: 5 }, () => client.lock("lock/a").do(work)));
    const failing = client.lock("lock/a").do(() => {
      throw new Error("no luck");
    });
    await expect(failing).rejects.toThrow("no luck");
    expect(await client.lock("lock/a", { wait: false }).do(() => "free")).toBe("free");
    expect(await client.getAll("lock/a/").count()).toBe(0);
  });

  it("with wait: false throws if the lock is held; a signal ends the wait and leaves nothing behind", async () => {
    await using _held = await client.lock("lock/b").acquire();
    await expect(client.lock("lock/b", { wait: false }).acquire()).rejects.toMatchObject({ kind: "Locked" });
    const abort = new AbortController();
    const waiting = client.lock("lock/b").acquire({ signal: abort.signal });
    await until("it waits", async () => (await client.getAll("lock/b/").count()) === 2);
    abort.abort(new Error("enough"));
    await expect(waiting).rejects.toThrow("enough");
    await until("its key is gone", async () => (await client.getAll("lock/b/").count()) === 1);
    await expect(client.lock("lock/b").acquire({ signal: abort.signal })).rejects.toThrow("enough");
  });

  it("a signal ends the wait at once, also without a connection", async () => {
    using remote = await behindNetwork();
    await using _held = await client.lock("lock/d").acquire();
    const abort = new AbortController();
    const waiting = remote.client.lock("lock/d").acquire({ signal: abort.signal });
    await until("it waits", async () => (await client.getAll("lock/d/").count()) === 2);
    remote.cut();
    // The wait must end in this turn of the event loop, however slow the machine is.
    const isLate = new Promise((resolve) => setImmediate(resolve, "late"));
    abort.abort("enough");
    expect(await Promise.race([waiting.catch(String), isLate])).toBe("enough");
  });

  it("a holder that loses its connection notices before the next one gets the lock", async () => {
    using remote = await behindNetwork();
    const events: string[] = [];
    // The TTL is long enough to get the lock on a busy machine.
    const lost = remote.client.lock("lock/c", { ttlSeconds: 5 }).do(async ({ signal }) => {
      signal.addEventListener("abort", () => events.push("lost"));
      remote.cut();
      await client.lock("lock/c").do(() => events.push("next"));
    });
    await expect(lost).rejects.toMatchObject({ kind: "SessionExpired" });
    expect(events).toEqual(["lost", "next"]);
  });
});

describe("connect()", () => {
  it("with a JWT acts as its user, and asks for a new token when the old one has expired", async () => {
    const secret = `${folder.path}/secret`;
    fs.writeFileSync(secret, "of both services");
    const flags = ["--auth-token", `jwt,sign-method=HS256,priv-key=${secret}`];
    await using own = await Member.start({ dataDir: `${folder.path}/jwt`, flags });
    await using admin = await connect({ endpoints: own.endpoint });
    await admin.auth.roleAdd("root");
    for (const name of ["root", "ada"]) await admin.auth.userAdd(name, name);
    await admin.auth.userGrantRole("root", "root");
    const revision = (await admin.auth.status()).authRevision;
    await admin.auth.enable();
    const jwt = (username: string, ttlSeconds: number) => {
      const claims = { username, revision, exp: Math.floor(Date.now() / 1000) + ttlSeconds };
      const text = [{ alg: "HS256", typ: "JWT" }, claims]
        .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
        .join(".");
      return `${text}.${createHmac("sha256", "of both services").update(text).digest("base64url")}`;
    };
    await using ada = await connect({ endpoints: own.endpoint, token: jwt("ada", 60) });
    await expect(ada.put("a", "1")).rejects.toMatchObject({ kind: "PermissionDenied" });
    await using expired = await connect({ endpoints: own.endpoint, token: jwt("root", -60) });
    await expect(expired.put("a", "1")).rejects.toMatchObject({ kind: "InvalidAuthToken" });

    const tokens = [jwt("root", -60), jwt("root", 60)];
    await using root = await connect({ endpoints: own.endpoint, token: () => tokens.shift() as string });
    await root.put("a", "1");
    expect(tokens).toEqual([]);
  });

  it("without a server the first call fails with the reason", async () => {
    const endpoints = `127.0.0.1:${await freePort()}`;
    await using nobody = await connect({ endpoints, dialTimeoutMs: 300 });
    await expect(nobody.put("a", "1")).rejects.toThrow(
      `no connection to ${endpoints}: connect ECONNREFUSED ${endpoints}`,
    );
  });

  it("every call rejects if its signal aborts before the call, in flight, or without a connection", async () => {
    using remote = await behindNetwork();
    const { client: own } = remote;
    const calls: Record<string, (options: { signal: AbortSignal }) => Promise<unknown>> = {
      get: (options) => own.get("abort/a", options),
      getAll: (options) => own.getAll("abort/", options).strings(),
      put: (options) => own.put("abort/a", "1", options),
      putIf: (options) => own.put("abort/b", "1", { ...options, ifUnchanged: null }),
      delete: (options) => own.delete("abort/c", options),
      deleteAll: (options) => own.deleteAll("abort/c", options),
      transaction: (options) =>
        own.transaction(async (txn) => txn.put("abort/a", `${await txn.get("abort/a")}`), options),
      watch: (options) => own.watch("abort/none", options).next(),
      cache: (options) => own.cache("abort/", options),
      lock: (options) => own.lock("abort/lock").acquire(options),
      session: (options) => own.session(options),
    };
    for (const isConnected of [true, false]) {
      if (!isConnected) remote.cut();
      for (const [name, call] of Object.entries(calls)) {
        await expect(call({ signal: AbortSignal.abort("before") }), name).rejects.toBe("before");
        const abort = new AbortController();
        const running = call({ signal: abort.signal });
        if (!isConnected) await new Promise(setImmediate);
        abort.abort("later");
        await expect(running, name).rejects.toBe("later");
      }
    }
  });

  it("any number of calls may share a signal", async () => {
    const warnings: Error[] = [];
    const keep = (warning: Error) => warnings.push(warning);
    process.on("warning", keep);
    const { signal } = new AbortController();
    await Promise.all(Array.from({ length: 20 }, () => client.get("a", { signal })));
    await new Promise(setImmediate);
    process.off("warning", keep);
    expect(warnings).toEqual([]);
  });
});
