/** The stores of a repository, on a directory and on MinIO. A proxy gives MinIO the faults and limits of other services. */
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import path from "node:path";
import { buffer } from "node:stream/consumers";
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from "vitest";
import { DirectoryStore } from "../../../packages/backup/src/store/directory.ts";
import { S3Store } from "../../../packages/backup/src/store/s3.ts";
import { freePort, temporaryFolder } from "../harness/processes.ts";
import { hasMinio, type S3Service, s3Env, startMinio } from "./s3-services.ts";
import { checkStore } from "./store-suite.ts";

const folder = temporaryFolder("stores");
const inFolder = (name: string) => path.join(folder.path, name);
afterAll(() => folder[Symbol.dispose]());
afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

it("a directory is a store, also on a share that cannot sync a folder", async () => {
  await checkStore(new DirectoryStore(inFolder("plain")));
  await using handle = await fs.promises.open(folder.path);
  vi.spyOn(Object.getPrototypeOf(handle), "sync").mockImplementation(async function (this: fs.promises.FileHandle) {
    if ((await this.stat()).isDirectory()) throw Object.assign(new Error(), { code: "EINVAL", syscall: "fsync" });
  });
  await checkStore(new DirectoryStore(inFolder("share")));
});

it("what root writes into another user's repository belongs to that user", async () => {
  const store = new DirectoryStore(inFolder("owned"));
  await store.create("repository.json", Buffer.from("{}"));
  // Only root can give a folder away.
  const uid = process.geteuid!() || 4711;
  fs.chownSync(inFolder("owned"), uid, process.getegid!());
  await store.write("chain-0001/file", Buffer.from("x"));
  expect(["chain-0001", "chain-0001/file"].map((name) => fs.statSync(inFolder(`owned/${name}`)).uid)).toEqual([
    uid,
    uid,
  ]);
});

describe.skipIf(!hasMinio)("MinIO", () => {
  let minio: S3Service;
  let proxy: http.Server;
  let port: number;
  /** Returns a status to answer with, or "lost" to pass the request on and drop the answer. */
  let rule: (request: http.IncomingMessage) => number | "lost" | undefined;

  beforeAll(async () => {
    minio = await startMinio(folder.path);
    port = await freePort();
    proxy = http.createServer(async (request, response) => {
      const [body, fault] = [await buffer(request), rule(request)];
      if (typeof fault === "number") return void response.writeHead(fault).end();
      const { method, url, headers } = request;
      const passed = http.request({ host: "127.0.0.1", port: minio.port, method, path: url, headers }, (answer) => {
        if (fault === "lost") answer.resume().on("end", () => response.destroy());
        else answer.pipe(response.writeHead(answer.statusCode!, answer.headers));
      });
      passed.on("error", () => response.destroy()).end(body);
    });
    await once(proxy.listen(port, "127.0.0.1"), "listening");
  });

  afterAll(async () => {
    proxy?.close().closeAllConnections();
    await minio?.[Symbol.asyncDispose]();
  });

  function storeAt(location: string, given: typeof rule = () => undefined, changed: Record<string, string> = {}) {
    rule = given;
    const files = { AWS_CONFIG_FILE: inFolder("config"), AWS_SHARED_CREDENTIALS_FILE: inFolder("keys") };
    const proxies = { HTTP_PROXY: "", http_proxy: "", NO_PROXY: "", no_proxy: "" };
    for (const [name, value] of Object.entries({ ...s3Env(port), ...files, ...proxies, ...changed })) {
      vi.stubEnv(name, value || undefined);
    }
    return new S3Store(location, "");
  }

  it("is a store with Object Lock", async () => {
    const Bucket = "locked";
    await minio.client.send(new s3.CreateBucketCommand({ Bucket, ObjectLockEnabledForBucket: true }));
    const store = storeAt("s3://locked/etcd", ({ method, headers }) =>
      method === "PUT" && !headers["content-md5"] ? 400 : undefined,
    );
    await checkStore(store);
  });

  it.each([503, "lost"] as const)("is a store if every other request fails: %s", async (fault) => {
    let count = 0;
    await checkStore(storeAt(`s3://backups/${fault}`, () => (count++ % 2 === 0 ? fault : undefined)));
  });

  it("is a store without conditional writes and bulk removal", async () => {
    const refusing: typeof rule = ({ headers, url }) =>
      headers["if-none-match"] || url!.includes("?delete") ? 501 : undefined;
    await checkStore(storeAt("s3://backups/simple", refusing));
  });

  it("is reached with a profile's endpoint, region and addressing, through HTTP_PROXY, with keys that are renewed", async () => {
    const profile = "endpoint_url = http://s3.test:9000\nregion = eu-central-1\ns3 =\n  addressing_style = virtual";
    fs.writeFileSync(inFolder("config"), `[profile backup]\n${profile}\n`);
    const renew = (key: string) =>
      fs.writeFileSync(inFolder("keys"), `[backup]\naws_access_key_id=${key}\naws_secret_access_key=s\n`);
    renew("first");
    const seen: string[] = [];
    const answering: typeof rule = ({ url, headers }) => {
      const [, key, region] = /Credential=(\w+)\/\d+\/([\w-]+)/.exec(headers.authorization!)!;
      seen.push(`${url!.split("?")[0]} ${region} ${key}`);
      renew("second");
      return key === "first" ? 403 : 200;
    };
    const unset = { AWS_ENDPOINT_URL: "", AWS_ACCESS_KEY_ID: "", AWS_SECRET_ACCESS_KEY: "", AWS_REGION: "" };
    const env = { ...unset, AWS_PROFILE: "backup", HTTP_PROXY: `http://127.0.0.1:${port}` };
    await storeAt("s3://bucket/etcd", answering, env).write("file", Buffer.from("x"));
    expect(seen).toEqual(["first", "second"].map((key) => `http://bucket.s3.test:9000/etcd/file eu-central-1 ${key}`));
  });
});
