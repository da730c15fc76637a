/** The stores of a repository, on a directory and on MinIO. A proxy gives MinIO the faults and limits of other services. */
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import https from "node:https";
import os from "node:os";
import path from "node:path";
import { buffer } from "node:stream/consumers";
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { DirectoryStore } from "../../../packages/backup/src/store/directory.ts";
import { partBytes, S3Store } from "../../../packages/backup/src/store/s3.ts";
import { Authority } from "../harness/certificates.ts";
import { codeBlocks } from "../harness/doc-blocks.ts";
import { freePort, temporaryFolder, until } from "../harness/processes.ts";
import { hasMinio, KMS_KEY, type Minio, s3Env, startMinio } from "./s3-services.ts";
import { checkStore } from "./store-suite.ts";
import { checkWriteOnly } from "./write-only.ts";

const folder = temporaryFolder("stores");
const inFolder = (name: string) => path.join(folder.path, name);
afterAll(() => folder[Symbol.dispose]());
afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

it("a directory is a store, also on a share that cannot sync a folder", async () => {
  await checkStore(new DirectoryStore(inFolder("plain")));
  const fsync = vi.spyOn(fs, "fsync").mockImplementation((fd, done) => {
    done(fs.fstatSync(fd).isDirectory() ? Object.assign(new Error(), { code: "EINVAL", syscall: "fsync" }) : null);
  });
  await checkStore(new DirectoryStore(inFolder("share")));
  expect(fsync).toHaveBeenCalled();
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

it("S3 with a private CA says what to set, and obeys Node's variables beside AWS_CA_BUNDLE", async () => {
  const [own, other] = [await Authority.create(folder.path, "own"), await Authority.create(folder.path, "other")];
  const { certFile, keyFile } = await own.issue("s3", "s3");
  const server = https.createServer({ cert: fs.readFileSync(certFile), key: fs.readFileSync(keyFile) }, (_, response) =>
    response.end("<ListBucketResult></ListBucketResult>"),
  );
  const port = await freePort();
  await once(server.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const list = (env: Record<string, string>) => {
    vi.unstubAllEnvs();
    for (const [name, value] of Object.entries({ ...s3Env(port), ...env })) vi.stubEnv(name, value);
    return new S3Store("s3://bucket/etcd", `https://127.0.0.1:${port}`).list();
  };
  await expect(list({})).rejects.toThrow("set AWS_CA_BUNDLE");
  expect(await list({ AWS_CA_BUNDLE: other.caFile, NODE_EXTRA_CA_CERTS: own.caFile })).toEqual([]);
  expect(await list({ NODE_TLS_REJECT_UNAUTHORIZED: "0" })).toEqual([]);
});

it("the parts of an upload have one size up to 70 GiB, and 10,000 of them hold over 150 GiB", () => {
  const sizes = Array.from({ length: 10_000 }, (_, index) => partBytes(index));
  expect(new Set(sizes.slice(0, (70 * 2 ** 30) / sizes[0]!)).size).toBe(1);
  expect(sizes.reduce((sum, bytes) => sum + bytes)).toBeGreaterThan(150 * 2 ** 30);
});

describe.skipIf(!hasMinio)("MinIO", () => {
  let minio: Minio;
  let proxy: http.Server;
  let port: number;
  /** Returns a status to answer with, "lost" to pass the request on and drop the answer, or a status with a body. */
  let rule: (request: http.IncomingMessage) => number | "lost" | [number, string] | undefined;
  /** The proxy holds each request back until this resolves. */
  let hold: ((request: http.IncomingMessage, response: http.ServerResponse) => Promise<unknown>) | undefined;

  beforeAll(async () => {
    minio = await startMinio(folder.path);
    port = await freePort();
    proxy = http.createServer(async (request, response) => {
      const [body, fault] = [await buffer(request), rule(request)];
      await hold?.(request, response);
      if (typeof fault === "number") return void response.writeHead(fault, { etag: "1" }).end();
      if (Array.isArray(fault)) return void response.writeHead(fault[0]).end(fault[1]);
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

  const refusal = (status: number, code: string, message: string): [number, string] => [
    status,
    `<Error><Code>${code}</Code><Message>${message}</Message></Error>`,
  ];

  it.each([
    [
      refusal(403, "InvalidObjectState", "Not valid for its storage class"),
      "archived",
      "storage class; the object is archived",
    ],
    [
      refusal(400, "KMS.DisabledException", "Key is disabled"),
      "refused",
      "KMS.DisabledException: Key is disabled; check the KMS key",
    ],
    [refusal(403, "InvalidAccessKeyId", "No such key"), undefined, "check the credentials"],
    [refusal(400, "AuthorizationHeaderMalformed", "The region 'a' is wrong"), undefined, "set AWS_REGION"],
  ])("tells an unreadable object from a failing store: %j", async (answer, kind, text) => {
    const store = storeAt("s3://backups/refusing", () => answer);
    for (const read of [() => store.read("object"), () => store.probe("object")]) {
      const error = await read().catch((thrown) => thrown);
      expect([error.refusal, error.message]).toEqual([kind, expect.stringContaining(text)]);
    }
  });

  it("names prune if the bucket is full", async () => {
    const store = storeAt("s3://backups/full", () =>
      refusal(400, "XMinioAdminBucketQuotaExceeded", "Bucket quota exceeded"),
    );
    await expect(store.write("object", Buffer.from("x"))).rejects.toThrow("backup prune with a shorter --keep rule");
  });

  it("refuses a listing that is cut off without a token", async () => {
    const page = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
    await expect(storeAt("s3://backups/cut", () => [200, page]).list()).rejects.toThrow("has cut off the listing");
  });

  it("is a store without conditional writes and bulk removal", async () => {
    const refusing: typeof rule = ({ headers, url }) =>
      headers["if-none-match"] || url!.includes("?delete") ? 501 : undefined;
    await checkStore(storeAt("s3://backups/simple", refusing));
  });

  const errorXml = (code: string) =>
    `<?xml version="1.0"?>\n<Error><Code>${code}</Code><Message>no</Message></Error>\n`;
  async function* onePiece() {
    yield Buffer.from("content");
  }

  it("is a store if it refuses bulk removal as an invalid argument", async () => {
    const refusing: typeof rule = ({ url }) =>
      url!.includes("?delete") ? [400, errorXml("InvalidArgument")] : undefined;
    await checkStore(storeAt("s3://backups/invalid", refusing));
  });

  it("counts an upload only once the service has it", async () => {
    let failures = 1;
    const failing: typeof rule = ({ method, url }) =>
      method === "POST" && url!.includes("uploadId") && failures-- > 0 ? [200, errorXml("InternalError")] : undefined;
    const store = storeAt("s3://backups/confirmed", failing);
    await store.write("again", onePiece());
    failures = Number.POSITIVE_INFINITY;
    await expect(store.write("never", onePiece())).rejects.toThrow("cannot write s3://backups/confirmed/never");
    rule = ({ method }) => (method === "PUT" ? [200, "<html>Please log in</html>"] : undefined);
    await expect(store.write("small", Buffer.from("x"))).rejects.toThrow("does not have the object");
    expect(await store.list()).toMatchObject([{ name: "again", bytes: 7 }]);
  });

  it("lets one of three create an object if it ignores the condition", async () => {
    // The signature covers the condition, so the proxy drops both, and the bucket takes anonymous writes.
    const Statement = [
      { Effect: "Allow", Principal: "*", Action: "s3:PutObject", Resource: "arn:aws:s3:::backups/ignoring/*" },
    ];
    await minio.client.send(
      new s3.PutBucketPolicyCommand({
        Bucket: "backups",
        Policy: JSON.stringify({ Version: "2012-10-17", Statement }),
      }),
    );
    const first = storeAt("s3://backups/ignoring", ({ headers }) => {
      for (const name of headers["if-none-match"] ? ["if-none-match", "authorization"] : []) delete headers[name];
    });
    // All three find no object, and then write it twice. They rely on a second for that, which a slow disk may exceed.
    const puts = { begun: 0, ended: 0 };
    hold = async ({ method, url }, response) => {
      if (url!.includes("list-type")) return;
      if (method !== "PUT") return until("all have written", () => puts.ended >= 6);
      puts.begun++;
      response.on("finish", () => puts.ended++);
      return until("all are writing", () => puts.begun >= 3);
    };
    onTestFinished(() => {
      hold = undefined;
    });
    const stores = [first, ...[1, 2].map(() => new S3Store("s3://backups/ignoring", ""))];
    const created = await Promise.all(stores.map((store, at) => store.create("repository.json", Buffer.from(`${at}`))));
    expect(created.filter(Boolean)).toHaveLength(1);
    expect(await new S3Store("s3://backups/ignoring", "").create("repository.json", Buffer.from("late"))).toBe(false);
  });

  it("sends the encryption header that the bucket demands, and otherwise only one that is configured", async () => {
    const sent = new Set<string>();
    const demanding =
      (wanted: string | undefined): typeof rule =>
      ({ method, url, headers }) => {
        if (!(method === "PUT" && !url!.includes("uploadId")) && !(method === "POST" && url!.includes("?uploads")))
          return;
        const used = headers["x-amz-server-side-encryption"];
        if (wanted && used !== wanted) return [403, errorXml("AccessDenied")];
        sent.add(`${used} ${headers["x-amz-server-side-encryption-aws-kms-key-id"]}`);
      };
    const headersFor = async (name: string, wanted: string | undefined, env = {}) => {
      sent.clear();
      await checkStore(storeAt(`s3://backups/${name}`, demanding(wanted), env));
      return [...sent];
    };
    expect(await headersFor("default", undefined)).toEqual(["undefined undefined"]);
    expect(await headersFor("aes", "AES256")).toEqual(["AES256 undefined"]);
    expect(await headersFor("kms", "aws:kms")).toEqual(["aws:kms undefined"]);
    expect(await headersFor("key", undefined, { ETCD_TS_S3_SSE_KMS_KEY_ID: KMS_KEY })).toEqual([`aws:kms ${KMS_KEY}`]);
  });

  it("is a store with the rights that the manual lists, and needs each of them", async () => {
    const [policy] = codeBlocks("docs/operating/backup-s3.md", "json").map((block) => JSON.parse(block));
    const storeWith = async (name: string, omitted?: string) => {
      const Statement = policy.Statement.map((each: { Action: string[] }) => ({
        ...each,
        Action: each.Action.filter((action) => action !== omitted),
      }));
      return storeAt(`s3://backups/etcd/${name}`, undefined, await minio.loginWith({ ...policy, Statement }));
    };
    await checkStore(await storeWith("all"));
    await expect(new S3Store("s3://backups/etcd-other", "").read("file")).rejects.toThrow("AccessDenied");
    for (const action of ["s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject"]) {
      await expect(checkStore(await storeWith(action.slice(3), action)), action).rejects.toThrow(/Denied/);
    }
  });

  it("tells a user who may only write that a snapshot's name is taken", async () => {
    const Statement = [
      { Effect: "Allow", Action: ["s3:PutObject", "s3:AbortMultipartUpload"], Resource: "arn:aws:s3:::*" },
    ];
    await checkWriteOnly(minio, await minio.loginWith({ Version: "2012-10-17", Statement }));
  });

  it("is a store under a policy that refuses every write without encryption, with keys that end in a line break", async () => {
    const Resource = ["arn:aws:s3:::backups", "arn:aws:s3:::backups/*"];
    const Condition = { Null: { "s3:x-amz-server-side-encryption": "true" } };
    const Statement = [
      { Effect: "Allow", Action: "s3:*", Resource },
      { Effect: "Deny", Action: "s3:PutObject", Resource: Resource[1], Condition },
    ];
    const login = Object.entries(await minio.loginWith({ Version: "2012-10-17", Statement }));
    const env = Object.fromEntries(login.map(([name, value]) => [name, `${value}\n`]));
    await checkStore(storeAt("s3://backups/demanding", undefined, env));
  });

  it("works for a user without a home, and with names in upper case in the files of AWS", async () => {
    fs.writeFileSync(inFolder("keys"), "[default]\nAWS_ACCESS_KEY_ID = test\nAWS_SECRET_ACCESS_KEY = test-secret\n");
    fs.writeFileSync(inFolder("config"), "[default]\nREGION = eu-west-3\n");
    vi.spyOn(os, "homedir").mockImplementation(
      () => process.env["HOME"] ?? expect.fail("uv_os_homedir returned ENOENT"),
    );
    let region: string | undefined;
    const noting: typeof rule = ({ headers }) => {
      region = headers.authorization!.split("/")[2];
      return 200;
    };
    const unset = { HOME: "", AWS_ACCESS_KEY_ID: "", AWS_SECRET_ACCESS_KEY: "", AWS_REGION: "", AWS_PROFILE: "" };
    await storeAt("s3://backups/upper", noting, unset).write("file", Buffer.from("x"));
    expect([region, process.env["HOME"]]).toEqual(["eu-west-3", "/nonexistent"]);
  });

  it("names a proxy that refuses, and a credential_process that fails", async () => {
    const proxied = { AWS_ENDPOINT_URL: "http://s3.test", HTTP_PROXY: `http://127.0.0.1:${port}` };
    await expect(storeAt("s3://backups/x", () => [403, "<html>Forbidden</html>"], proxied).list()).rejects.toThrow(
      `HTTP status 403, through the proxy 127.0.0.1:${port} of HTTP_PROXY`,
    );
    fs.writeFileSync(inFolder("config"), "[profile vault]\ncredential_process = false\n");
    const env = { AWS_ACCESS_KEY_ID: "", AWS_SECRET_ACCESS_KEY: "", AWS_PROFILE: "vault" };
    await expect(storeAt("s3://backups/x", undefined, env).list()).rejects.toThrow(
      "credential_process of the profile vault",
    );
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
