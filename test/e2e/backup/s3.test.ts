/** Continuous backup into a real S3 server: SeaweedFS, whose `weed` must be on the PATH. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import path from "node:path";
import * as s3 from "@aws-sdk/client-s3";
import { connect } from "@etcd-ts/client";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { S3Store } from "../../../packages/backup/src/store/s3.ts";
import { freePort, Member, must, realBin, run, temporaryFolder } from "../harness/processes.ts";
import { exported, rangesOf, tools } from "./harness.ts";
import { hasWeed, type S3Service, s3Env, startWeed, WEED_WRITER } from "./s3-services.ts";
import { checkStore } from "./store-suite.ts";
import { checkWriteOnly } from "./write-only.ts";

describe.skipIf(!hasWeed)("a repository in S3", () => {
  const folder = temporaryFolder("s3");
  let weed: S3Service;
  let proxy: http.Server;
  let env: Record<string, string>;
  /** The requests that the proxy has passed on. */
  const requests: string[] = [];
  /** The proxy fails the next request that matches each of these. */
  let failing: RegExp[] = [];

  function forward(port: number, request: http.IncomingMessage, response: http.ServerResponse): void {
    const line = `${request.method} ${request.url}`;
    const failure = failing.find((pattern) => pattern.test(line));
    failing = failing.filter((pattern) => pattern !== failure);
    if (failure && request.method !== "GET") {
      request.resume().on("end", () => response.writeHead(503).end());
      return;
    }
    requests.push(`${line} ${request.headers.range ?? ""}`);
    const { method, url, headers } = request;
    const passed = http.request({ host: "127.0.0.1", port, method, path: url, headers }, (answer) => {
      response.writeHead(answer.statusCode ?? 502, answer.headers);
      if (!failure) return void answer.pipe(response);
      // Breaks the download after its first bytes.
      answer.once("data", (piece) => response.write(piece, () => response.destroy()));
    });
    request.pipe(passed.on("error", () => response.destroy()));
  }

  beforeAll(async () => {
    weed = await startWeed(folder.path);
    const proxyPort = await freePort();
    proxy = http.createServer((request, response) => forward(weed.port, request, response));
    await once(proxy.listen(proxyPort, "127.0.0.1"), "listening");
    env = s3Env(proxyPort);
  });

  afterAll(async () => {
    proxy?.close().closeAllConnections();
    await weed?.[Symbol.asyncDispose]();
    vi.unstubAllEnvs();
    folder[Symbol.dispose]();
  });

  it("survives failed requests, uploads a base in parts, lists in pages, and prunes", async () => {
    const repository = "s3://backups/etcd";
    await using member = await Member.start({ dataDir: path.join(folder.path, "data") });
    await using client = await connect({ endpoints: member.endpoint });
    const backup = (...args: string[]) =>
      must("etcdctl", ["--endpoints", member.endpoint, "backup", ...args, repository], { bin: tools, env });
    for (let i = 0; i < 9; i++) await client.put(`/large/${i}`, randomBytes(2 ** 20));
    failing = [/^PUT .*partNumber=2/, /^PUT .*\.seg/];
    await backup("run", "--once");
    expect(failing).toEqual([]);
    expect(requests.filter((line) => line.includes("partNumber="))).toHaveLength(2);

    // These come before the changes in a listing, and fill its first page.
    const fillers = Array.from({ length: 1000 }, (_, i) => `etcd/a/${i}`).values();
    const fill = async () => {
      for (const Key of fillers) await weed.client.send(new s3.PutObjectCommand({ Bucket: "backups", Key, Body: "x" }));
    };
    await Promise.all(Array.from({ length: 8 }, fill));
    await client.deleteAll("/large/");
    const { modRevision } = await client.put("/small", "value");
    await backup("run", "--once");
    expect(await rangesOf(repository, env)).toMatchObject([{ lastRevision: modRevision }]);
    expect(requests.some((line) => line.includes("continuation-token"))).toBe(true);

    failing = [/^GET .*\.db\.gz/];
    expect(await exported([repository], env)).toEqual({ "/small": "value" });
    expect(requests.some((line) => /\.db\.gz.* bytes=[1-9]/.test(line))).toBe(true);

    await backup("run", "--once", "--base-interval=1ms");
    expect(await backup("prune", "--keep-last=1")).toContain("Removed 1 of 2 bases");
    expect(await backup("verify")).toMatch(/as the cluster had\nclean\n$/);
  });

  it("saves a snapshot in parts through an outage, and restores a member from it", async () => {
    const address = "s3://backups/snapshots/backup.db";
    const values = Array.from({ length: 9 }, () => randomBytes(2 ** 19).toString("hex"));
    await using member = await Member.start({ dataDir: path.join(folder.path, "saved"), bin: realBin ?? tools });
    await using client = await connect({ endpoints: member.endpoint });
    for (const [i, value] of values.entries()) await client.put(`/large/${i}`, value);

    failing = Array.from({ length: 6 }, () => /^PUT .*partNumber=2/);
    const saved = await run("etcdctl", ["--endpoints", member.endpoint, "snapshot", "save", address], {
      bin: tools,
      env,
    });
    expect(saved).toMatchObject({ code: 0, stderr: expect.stringContaining("is unavailable: HTTP status 503") });

    const dataDir = path.join(folder.path, "restored");
    await must("etcdutl", ["snapshot", "restore", address, "--data-dir", dataDir], { bin: tools, env });
    await using restored = await Member.start({ dataDir, bin: realBin ?? tools });
    const served = await must("etcdctl", [
      "--endpoints",
      restored.endpoint,
      "get",
      "/large/",
      "--prefix",
      "--print-value-only",
    ]);
    expect(served === `${values.join("\n")}\n`).toBe(true);
  });

  it("tells a user who may only write that a snapshot's name is taken", () => checkWriteOnly(weed, WEED_WRITER));

  it("is a store", async () => {
    for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
    await checkStore(new S3Store("s3://backups/suite", ""));
  });

  it.each([
    ["wrong credentials", "s3://backups/etcd", { AWS_SECRET_ACCESS_KEY: "wrong" }, "check the credentials"],
    ["a missing bucket", "s3://absent/etcd", {}, "NoSuchBucket"],
  ])("names the address and the cause for %s", async (_what, repository, changed, cause) => {
    const { code, stderr } = await run("etcdutl", ["export", repository], { bin: tools, env: { ...env, ...changed } });
    expect(code).toBe(1);
    expect(stderr).toMatch(new RegExp(`^Error: cannot read ${repository}: .*${cause}.*\n$`));
  });
});
