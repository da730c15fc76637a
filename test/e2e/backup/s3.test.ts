/** Continuous backup into a real S3 server: SeaweedFS, whose `weed` must be on the PATH. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import path from "node:path";
import * as s3 from "@aws-sdk/client-s3";
import { connect } from "@etcd-ts/client";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { freePort, Member, must, run, temporaryFolder, until } from "../harness/processes.ts";
import { exported, rangesOf, tools } from "./harness.ts";

const hasWeed = spawnSync("weed", ["version"]).status === 0;
if (!hasWeed) console.warn("The S3 tests are skipped: they need `weed` of SeaweedFS on the PATH.");

const credentials = { accessKeyId: "test", secretAccessKey: "test-secret" };

describe.skipIf(!hasWeed)("a repository in S3", () => {
  const folder = temporaryFolder("s3");
  let weed: ChildProcess;
  let bucket: s3.S3Client;
  let proxy: http.Server;
  let env: Record<string, string>;
  /** The requests that the proxy has passed on. */
  const requests: string[] = [];
  /** The proxy fails the next request that matches each of these. */
  let failing: RegExp[] = [];

  async function startWeed(): Promise<number> {
    const config = path.join(folder.path, "s3.json");
    const keys = [{ accessKey: credentials.accessKeyId, secretKey: credentials.secretAccessKey }];
    fs.writeFileSync(config, JSON.stringify({ identities: [{ name: "test", credentials: keys, actions: ["Admin"] }] }));
    const port = await freePort();
    const args = ["server", "-s3", `-s3.port=${port}`, `-s3.config=${config}`, `-dir=${folder.path}`];
    for (const name of ["master", "volume", "filer"]) args.push(`-${name}.port=${await freePort()}`);
    for (const name of ["master", "volume", "filer", "s3"]) args.push(`-${name}.port.grpc=${await freePort()}`);
    args.push("-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-s3.port.iceberg=0");
    args.push("-master.volumeSizeLimitMB=100", "-volume.max=30", "-master.electionTimeout=1s");
    weed = spawn("weed", args, { stdio: "ignore", cwd: folder.path });
    return port;
  }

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
    const port = await startWeed();
    const endpoint = `http://127.0.0.1:${port}`;
    bucket = new s3.S3Client({ endpoint, credentials, region: "us-east-1", forcePathStyle: true });
    await until("the S3 server stores objects", async () => {
      await bucket.send(new s3.CreateBucketCommand({ Bucket: "backups" })).catch(() => {});
      return bucket.send(new s3.PutObjectCommand({ Bucket: "backups", Key: "etcd-other/file", Body: "x" }));
    });
    const proxyPort = await freePort();
    proxy = http.createServer((request, response) => forward(port, request, response));
    await once(proxy.listen(proxyPort, "127.0.0.1"), "listening");
    env = {
      AWS_ENDPOINT_URL: `http://127.0.0.1:${proxyPort}`,
      AWS_ACCESS_KEY_ID: credentials.accessKeyId,
      AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey,
    };
  });

  afterAll(async () => {
    proxy?.close().closeAllConnections();
    bucket?.destroy();
    if (weed?.kill("SIGKILL")) await once(weed, "exit");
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
      for (const Key of fillers) await bucket.send(new s3.PutObjectCommand({ Bucket: "backups", Key, Body: "x" }));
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

  it.each([
    ["wrong credentials", "s3://backups/etcd", { AWS_SECRET_ACCESS_KEY: "wrong" }, "check the credentials"],
    ["a missing bucket", "s3://absent/etcd", {}, "NoSuchBucket"],
  ])("names the object and the cause for %s", async (_what, repository, changed, cause) => {
    const { code, stderr } = await run("etcdutl", ["export", repository], { bin: tools, env: { ...env, ...changed } });
    expect(code).toBe(1);
    expect(stderr).toMatch(new RegExp(`^Error: cannot read ${repository}/repository.json: .*${cause}.*\n$`));
  });
});
