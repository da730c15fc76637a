// @module-tag slow
import fs from "node:fs";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { startEtcd, startTestEtcd, type TestMember } from "./index.ts";

/** Timeout for every wait, long enough for a busy machine. */
const WAIT_LIMIT_MS = 250_000;
vi.setConfig({ testTimeout: WAIT_LIMIT_MS });

let folder: string;
beforeEach(() => {
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-ts embed-"));
  vi.stubEnv("TMPDIR", folder);
});
afterEach(() => {
  vi.unstubAllEnvs();
  fs.rmSync(folder, { recursive: true });
});

/** Retries the write until it succeeds, because the leader may just have been killed. */
async function put(endpoint: string, value: string): Promise<void> {
  await using client = await connect({ endpoints: endpoint });
  await vi.waitFor(() => client.put("key", value, { timeoutMs: 2000 }), { timeout: WAIT_LIMIT_MS });
}

async function get(endpoint: string): Promise<string | null> {
  await using client = await connect({ endpoints: endpoint });
  return await client.get("key").string();
}

describe("startTestEtcd()", () => {
  it("starts several servers at a time, each with its own data, and leaves nothing behind", async () => {
    const servers = await Promise.all(Array.from({ length: 3 }, () => startTestEtcd()));
    await Promise.all(servers.map(({ endpoint }, i) => put(endpoint, `${i}`)));
    expect(await Promise.all(servers.map(({ endpoint }) => get(endpoint)))).toEqual(["0", "1", "2"]);
    expect(fs.readdirSync(folder)).toHaveLength(3);
    await Promise.all(servers.map((server) => server.close()));
    expect(fs.readdirSync(folder)).toEqual([]);
  });

  it("starts a cluster that survives the loss of any member", async () => {
    await using etcd = await startTestEtcd({ members: 3 });
    const [a, b, c] = etcd.members as [TestMember, TestMember, TestMember];
    await put(a.endpoint, "all");
    await a.kill();
    await put(b.endpoint, "without a");
    await a.start();
    expect(await get(a.endpoint)).toBe("without a");
    c.pause();
    await put(a.endpoint, "without c");
    c.resume();
    expect(await get(c.endpoint)).toBe("without c");
    await expect(c.start()).rejects.toThrow("m3 is already running");
    await c.kill();
    expect(() => c.pause()).toThrow("m3 is not running");
    await b.stop();
  });

  it("says in one line why it cannot start, and leaves nothing behind", async () => {
    const started = startTestEtcd({ flags: { "max-txn-ops": "many" } });
    await expect(started).rejects.toThrow(/^etcd did not start: invalid value "many" for flag -max-txn-ops: .*$/);
    expect(fs.readdirSync(folder)).toEqual([]);
    vi.stubEnv("TMPDIR", "/dev/null");
    await expect(startTestEtcd()).rejects.toThrow(/^etcd did not start: .*'\/dev\/null\/.*set TMPDIR to .*$/);
  });
});

describe("startEtcd()", () => {
  it("reports the free port that it took, and keeps its data", async () => {
    const options = { dataDir: path.join(folder, "data"), clientUrl: "http://127.0.0.1:0" };
    {
      await using etcd = await startEtcd(options);
      expect(etcd.endpoint).toMatch(/^http:\/\/127\.0\.0\.1:\d{5}$/);
      await put(etcd.endpoint, "kept");
    }
    await using etcd = await startEtcd(options);
    expect(await get(etcd.endpoint)).toBe("kept");
    process.kill(etcd.pid, "SIGKILL");
    await etcd.exited;
  });

  it("says in one line that its port is in use", async () => {
    await using server = net.createServer().listen(0, "127.0.0.1");
    await new Promise((resolve) => server.once("listening", resolve));
    const clientUrl = `http://127.0.0.1:${(server.address() as net.AddressInfo).port}`;
    await expect(startEtcd({ dataDir: path.join(folder, "data"), clientUrl })).rejects.toThrow(
      /^etcd did not start: listen tcp .*: bind: address already in use: choose another URL; port 0 selects a free port$/,
    );
  });
});
