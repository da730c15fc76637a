/** Real S3 servers on loopback: `minio`, and SeaweedFS's `weed`, from the PATH. */
import { type ChildProcess, execFile, spawn, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import * as s3 from "@aws-sdk/client-s3";
import { freePort, until } from "../harness/processes.ts";

export const hasMinio = spawnSync("minio", ["--version"]).status === 0;
export const hasWeed = spawnSync("weed", ["version"]).status === 0;

const credentials = { accessKeyId: "test", secretAccessKey: "test-secret" };

export const s3Env = (port: number): Record<string, string> => ({
  AWS_ENDPOINT_URL: `http://127.0.0.1:${port}`,
  AWS_ACCESS_KEY_ID: credentials.accessKeyId,
  AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey,
  AWS_EC2_METADATA_DISABLED: "true",
});

/** Has the bucket `backups`, with an object of somebody else. */
export interface S3Service extends AsyncDisposable {
  readonly port: number;
  readonly client: s3.S3Client;
}

async function whenReady(child: ChildProcess, port: number): Promise<S3Service> {
  const endpoint = `http://127.0.0.1:${port}`;
  const client = new s3.S3Client({ endpoint, credentials, region: "us-east-1", forcePathStyle: true });
  const stop = async (): Promise<void> => {
    client.destroy();
    if (child.kill("SIGKILL")) await once(child, "exit");
  };
  await until("the S3 server stores objects", async () => {
    await client.send(new s3.CreateBucketCommand({ Bucket: "backups" })).catch(() => {});
    return client.send(new s3.PutObjectCommand({ Bucket: "backups", Key: "etcd-other/file", Body: "x" }));
  }).catch((error: unknown) => stop().then(() => Promise.reject(error)));
  return { port, client, [Symbol.asyncDispose]: stop };
}

/** The name of the one key of MinIO's server-side encryption. */
export const KMS_KEY = "backup-key";

export interface Minio extends S3Service {
  /** Returns the variables of a temporary login that has only the rights of a policy. Needs curl. */
  loginWith(policy: object): Promise<Record<string, string>>;
}

export async function startMinio(folder: string): Promise<Minio> {
  const port = await freePort();
  const { accessKeyId, secretAccessKey } = credentials;
  const env = {
    ...{ PATH: process.env["PATH"], HOME: folder, MINIO_BROWSER: "off", MINIO_UPDATE: "off" },
    ...{ MINIO_ROOT_USER: accessKeyId, MINIO_ROOT_PASSWORD: secretAccessKey },
    MINIO_KMS_SECRET_KEY: `${KMS_KEY}:${randomBytes(32).toString("base64")}`,
  };
  const args = ["server", "--quiet", "--address", `127.0.0.1:${port}`, path.join(folder, "minio")];
  const loginWith: Minio["loginWith"] = async (policy) => {
    const form = new URLSearchParams({ Action: "AssumeRole", Version: "2011-06-15", Policy: JSON.stringify(policy) });
    const signing = ["--aws-sigv4", "aws:amz:us-east-1:sts", "--user", `${accessKeyId}:${secretAccessKey}`];
    const request = [
      "--silent",
      "--fail",
      "--noproxy",
      "*",
      ...signing,
      "--data",
      String(form),
      `http://127.0.0.1:${port}/`,
    ];
    const { stdout } = await promisify(execFile)("curl", request);
    const field = (name: string): string => new RegExp(`<${name}>(.*?)<`).exec(stdout)![1]!;
    return {
      AWS_ACCESS_KEY_ID: field("AccessKeyId"),
      AWS_SECRET_ACCESS_KEY: field("SecretAccessKey"),
      AWS_SESSION_TOKEN: field("SessionToken"),
    };
  };
  return { ...(await whenReady(spawn("minio", args, { stdio: "ignore", env }), port)), loginWith };
}

/** The variables of a user of SeaweedFS who may only write. */
export const WEED_WRITER = { AWS_ACCESS_KEY_ID: "writer", AWS_SECRET_ACCESS_KEY: "writer-secret" };

export async function startWeed(folder: string): Promise<S3Service> {
  const config = path.join(folder, "s3.json");
  const keys = [{ accessKey: credentials.accessKeyId, secretKey: credentials.secretAccessKey }];
  const writerKeys = [{ accessKey: WEED_WRITER.AWS_ACCESS_KEY_ID, secretKey: WEED_WRITER.AWS_SECRET_ACCESS_KEY }];
  const identities = [
    { name: "test", credentials: keys, actions: ["Admin"] },
    { name: "writer", credentials: writerKeys, actions: ["Write"] },
  ];
  fs.writeFileSync(config, JSON.stringify({ identities }));
  const port = await freePort();
  const args = ["server", "-s3", `-s3.port=${port}`, `-s3.config=${config}`, `-dir=${folder}`];
  for (const name of ["master", "volume", "filer"]) args.push(`-${name}.port=${await freePort()}`);
  for (const name of ["master", "volume", "filer", "s3"]) args.push(`-${name}.port.grpc=${await freePort()}`);
  args.push("-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-s3.port.iceberg=0");
  args.push("-master.volumeSizeLimitMB=100", "-volume.max=30", "-master.electionTimeout=1s");
  return whenReady(spawn("weed", args, { stdio: "ignore", cwd: folder }), port);
}
