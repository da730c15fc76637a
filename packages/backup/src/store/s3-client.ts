// Sets up the S3 library from the variables and the profile that Amazon's tools read.
import { createHash } from "node:crypto";
import fs from "node:fs";
import https from "node:https";
import os from "node:os";
import type { Duplex } from "node:stream";
import { S3Client } from "@aws-sdk/client-s3";
import { ClientTls, dial, hostAndPort, proxyOf, readTlsFile } from "@etcd-ts/client/net";
import { md5 } from "@noble/hashes/legacy.js";
import { getProfileName, parseKnownFiles } from "@smithy/core/config";
import { RepositoryError } from "./object-store.ts";

export const ATTEMPTS_MAX = 5;
const CONNECT_TIMEOUT_MS = 10_000;
const SILENCE_TIMEOUT_MS = 60_000;

export interface S3Place {
  readonly bucket: string;
  /** Empty: from the environment or the profile. */
  readonly endpoint: string;
  /** The service has refused an address of the form HOST/BUCKET. */
  needsVirtualHost: boolean;
  /** The region that a redirect has named. The library forgets it after each request. */
  region?: string | undefined;
  /** Whether any request has got an answer, so that the address is known to be right. */
  hasAnswered?: boolean;
  /** For messages: the profile in use, and the proxy that HTTP_PROXY has chosen. */
  profile?: { readonly name: string; readonly isDefined: boolean; readonly hasProcess: boolean };
  proxy?: string | undefined;
}

/** The part of the library's request that is changed here. */
interface HttpRequest {
  protocol: string;
  hostname: string;
  port?: number;
  path: string;
  headers: Record<string, string>;
  body?: unknown;
}

interface HttpResponse {
  readonly statusCode: number;
  readonly headers: Readonly<Record<string, string>>;
}

/** Connects as the rest of etcdctl does: with the system's CAs, and through HTTPS_PROXY. */
class Agent extends https.Agent {
  readonly #tls: ClientTls;

  constructor(tls: ClientTls) {
    super({ keepAlive: true });
    this.#tls = tls;
  }

  override createConnection(
    { host, port }: https.RequestOptions,
    done?: (error: Error | null, socket: Duplex) => void,
  ): undefined {
    const options = { tls: this.#tls, signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) };
    dial({ host: host ?? "", port: Number(port) }, options).then(
      (socket) => done?.(null, socket),
      (error: Error) => done?.(error, undefined as never),
    );
  }
}

/** The library fails for a user without a home, such as a dynamic one of systemd, even if it needs no file. */
function ensureHome(): void {
  try {
    os.homedir();
  } catch {
    process.env["HOME"] = "/nonexistent";
  }
}

type Profile = Readonly<Record<string, string | undefined>>;

/** Amazon's command line ignores the case of a setting's name, and the library does not. */
const inLowerCase = (profile: Profile = {}): Profile =>
  Object.fromEntries(Object.entries(profile).map(([name, value]) => [name.toLowerCase(), value]));

/** Returns the keys that the library would overlook. */
function overlookedKeys(written: Profile = {}) {
  const { aws_access_key_id: accessKeyId, aws_secret_access_key: secretAccessKey, ...rest } = inLowerCase(written);
  const isOverlooked = Object.keys(written).some((name) => /^aws_/i.test(name) && name !== name.toLowerCase());
  const hasRival = (process.env["AWS_ACCESS_KEY_ID"] && !process.env["AWS_PROFILE"]) || rest["role_arn"];
  if (!isOverlooked || hasRival || !accessKeyId || !secretAccessKey) return undefined;
  const sessionToken = rest["aws_session_token"];
  return { credentials: { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) } };
}

/** Obeys Node's own variables too, as the library does. */
function tlsFor(caFile: string | undefined): ClientTls {
  const { NODE_TLS_REJECT_UNAUTHORIZED: verifies, NODE_EXTRA_CA_CERTS: extraFile } = process.env;
  if (verifies === "0") return new ClientTls({ skipVerify: true });
  if (!caFile) return new ClientTls();
  const { bytes } = readTlsFile(caFile);
  if (!extraFile || !fs.existsSync(extraFile)) return new ClientTls({ ca: bytes });
  return new ClientTls({ ca: Buffer.concat([bytes, Buffer.from("\n"), readTlsFile(extraFile).bytes]) });
}

/** Reads the files anew, also for the library, which takes the credentials from the same cache. */
export async function openClient(place: S3Place): Promise<S3Client> {
  const { env } = process;
  // The library would look for an instance role whenever credentials are missing, and wait for that outside of EC2.
  env["AWS_EC2_METADATA_DISABLED"] ??= "true";
  env["AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED"] ??= "true";
  ensureHome();
  // A Secret of Kubernetes that was made from a file, or with `echo | base64`, ends in a line break.
  for (const [name, value] of Object.entries(env)) if (name.startsWith("AWS_")) env[name] = value?.trim();
  const profiles = await parseKnownFiles({ ignoreCache: true });
  const profileName = getProfileName({});
  const profile = inLowerCase(profiles[profileName]);
  place.profile = {
    name: profileName,
    isDefined: profileName in profiles,
    hasProcess: "credential_process" in profile,
  };
  const configured =
    env["AWS_ENDPOINT_URL_S3"] ||
    env["AWS_ENDPOINT_URL"] ||
    inLowerCase(profiles[`services.${profile["services"]}`])["s3.endpoint_url"] ||
    profile["endpoint_url"];
  const ignoresConfigured = env["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"] ?? profile["ignore_configured_endpoint_urls"];
  const endpoint = place.endpoint || (ignoresConfigured === "true" ? undefined : configured);
  if (endpoint && !/^https?:\/\/./i.test(endpoint)) {
    throw new RepositoryError(`the S3 endpoint ${endpoint} must start with http:// or https://`);
  }
  const style = place.needsVirtualHost ? "virtual" : profile["s3.addressing_style"];
  const region = env["AWS_REGION"] || env["AWS_DEFAULT_REGION"] || profile["region"] || "us-east-1";
  const client = new S3Client({
    region: async () => place.region ?? region,
    ...overlookedKeys(profiles[profileName]),
    followRegionRedirects: true,
    ...(endpoint && { endpoint }),
    forcePathStyle: style === "path" || (Boolean(endpoint) && style !== "virtual"),
    maxAttempts: ATTEMPTS_MAX,
    expectContinueHeader: false,
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
    requestHandler: {
      connectionTimeout: CONNECT_TIMEOUT_MS,
      socketTimeout: SILENCE_TIMEOUT_MS,
      httpsAgent: new Agent(tlsFor(env["AWS_CA_BUNDLE"] || profile["ca_bundle"])),
    },
  });
  client.middlewareStack.add(
    (next) => (args) => {
      addMd5(args.request as HttpRequest);
      return next(args);
    },
    { step: "build", priority: "low" },
  );
  // This step comes after the signature, which is for the service's own address.
  client.middlewareStack.add(
    (next) => async (args) => {
      const result = await next({ ...args, request: viaHttpProxy(args.request as HttpRequest, place) });
      learnFrom(result.response as HttpResponse, place);
      return result;
    },
    {
      step: "deserialize",
      priority: "low",
    },
  );
  return client;
}

/** Amazon's newer regions redirect with 400 instead of 301. */
function learnFrom({ statusCode, headers }: HttpResponse, place: S3Place): void {
  place.hasAnswered = true;
  if (statusCode === 301 || statusCode === 400) place.region = headers["x-amz-bucket-region"] || place.region;
}

/** Object Lock and bulk removal need a checksum. Every service knows Content-MD5, and many refuse Amazon's newer ones. */
function addMd5({ headers, body }: HttpRequest): void {
  if (typeof body !== "string" && !(body instanceof Uint8Array)) return;
  for (const name of Object.keys(headers)) if (/^x-amz-(sdk-)?checksum-/i.test(name)) delete headers[name];
  headers["content-md5"] = md5Of(body).toString("base64");
}

/** OpenSSL has no MD5 in FIPS mode. It serves only as the protocol's checksum: the request's signature has a SHA-256 of the body. */
function md5Of(body: string | Uint8Array): Buffer {
  try {
    return createHash("md5").update(body).digest();
  } catch {
    return Buffer.from(md5(typeof body === "string" ? Buffer.from(body) : body));
  }
}

/** Addresses a request without TLS to the proxy in HTTP_PROXY, if there is one for its host. */
function viaHttpProxy(request: HttpRequest, place: S3Place): HttpRequest {
  if (request.protocol !== "http:") return request;
  const { env } = process;
  const target = { host: request.hostname.replace(/^\[(.*)\]$/, "$1"), port: request.port ?? 80 };
  const proxy = proxyOf(target, { ...env, HTTPS_PROXY: env["HTTP_PROXY"], https_proxy: env["http_proxy"] });
  if (!proxy) return request;
  place.proxy = hostAndPort(proxy);
  const headers = { ...request.headers, ...(proxy.authorization && { "proxy-authorization": proxy.authorization }) };
  const path = `http://${hostAndPort(target)}${request.path}`;
  return { ...request, hostname: proxy.host, port: proxy.port, path, headers };
}
