/**
 * Signed JWTs with a user name, the auth revision at which they were issued, and an expiry time. They need no server
 * state: any member with the public key can verify them, also after a restart. A change of users or roles makes older
 * tokens useless for key requests. The member that received the request signs the token; apply never uses a key.
 */
import { createPublicKey, createSecretKey, type KeyObject } from "node:crypto";
import {
  describeContent,
  fileError,
  pemBlocks,
  privateKeyOf,
  readTlsFile,
  type TlsFile,
  toPem,
} from "@etcd-ts/client/net";
import { EtcdError } from "@etcd-ts/client/wire";
import type { JWTPayload } from "jose";
import { dateAt } from "../lib/clock.ts";
import { parseGoDuration } from "../lib/go-format.ts";
import type { Logger } from "../lib/log.ts";
import { JWT_CHARS_MAX, JWT_TTL_DEFAULT_MS, VERIFIED_TOKENS_MAX } from "./limits.ts";
import { fingerprint, INVALID_OPTIONS, type TokenOptions, type TokenProvider } from "./tokens.ts";
import type { Caller } from "./types.ts";

type Family = "RSA" | "ECDSA" | "Ed25519" | "HMAC";

const methods: ReadonlyMap<string, Family> = new Map([
  ...(["256", "384", "512"] as const).flatMap((bits): [string, Family][] => [
    [`RS${bits}`, "RSA"],
    [`PS${bits}`, "RSA"],
    [`ES${bits}`, "ECDSA"],
    [`HS${bits}`, "HMAC"],
  ]),
  ["EdDSA", "Ed25519"],
]);

const knownOptions: ReadonlySet<string> = new Set(["sign-method", "pub-key", "priv-key", "ttl"]);

interface Keys {
  /** Undefined if this member can only verify tokens, not issue them. */
  readonly sign: KeyObject | undefined;
  readonly verify: KeyObject;
}

/** Parses the options of `--auth-token=jwt,...` and reads the keys. */
function parseSettings(settings: ReadonlyMap<string, string>, logger: Logger) {
  const fail = (error: unknown): never => {
    logger.error("problem loading JWT options", { error });
    throw new Error(INVALID_OPTIONS);
  };
  let ttlMs = JWT_TTL_DEFAULT_MS;
  let publicPem: TlsFile | undefined;
  let privatePem: TlsFile | undefined;
  try {
    const ttl = settings.get("ttl");
    if (ttl) ttlMs = parseGoDuration(ttl);
    publicPem = readKeyFile(settings.get("pub-key"));
    privatePem = readKeyFile(settings.get("priv-key"));
  } catch (error) {
    return fail(error);
  }
  const method = settings.get("sign-method") ?? "";
  if (method === "none") throw new Error("unsupported signing method: *jwt.signingMethodNone");
  const family = methods.get(method);
  if (!family) return fail(new Error("auth: invalid auth signature method"));
  const unknown = [...settings.keys()].filter((name) => !knownOptions.has(name));
  if (unknown.length > 0) logger.warn("unknown JWT options", { keys: unknown });
  const keys = family === "HMAC" ? secretKeys(privatePem) : pairedKeys(family, { publicPem, privatePem });
  return { method, keys, ttlMs };
}

const readKeyFile = (path: string | undefined): TlsFile | undefined => (path ? readTlsFile(path) : undefined);

const missingKey = (empty: TlsFile | undefined): Error =>
  empty
    ? fileError("auth: missing key data", empty, undefined, "the file is empty")
    : new Error("auth: missing key data");

/** Takes every byte of the file, line end included, as etcd does: members of both kinds must agree on the secret. */
function secretKeys(secret: TlsFile | undefined): Keys {
  if (!secret || secret.bytes.length === 0) throw missingKey(secret);
  const key = createSecretKey(secret.bytes);
  return { sign: key, verify: key };
}

const keyTypes: Readonly<Record<Exclude<Family, "HMAC">, string>> = { RSA: "rsa", ECDSA: "ec", Ed25519: "ed25519" };

function pairedKeys(
  family: Exclude<Family, "HMAC">,
  pems: { readonly publicPem: TlsFile | undefined; readonly privatePem: TlsFile | undefined },
): Keys {
  const parse = (file: TlsFile | undefined, kind: "private" | "public") => {
    if (!file || file.bytes.length === 0) return undefined;
    const blocks = pemBlocks(file);
    if (blocks.length === 0) {
      const goText = "invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key";
      throw fileError(goText, file, undefined, describeContent(file, blocks));
    }
    const invalid = (line: number | undefined, cause: string) =>
      fileError(`key is not a valid ${family} ${kind} key`, file, line, cause);
    const block = blocks.find(({ type }) => (kind === "private" ? /PRIVATE KEY$/ : /KEY$|CERTIFICATE$/).test(type));
    if (!block) throw invalid(blocks[0]?.line, describeContent(file, blocks));
    let key = block.type.endsWith("PRIVATE KEY") ? privateKeyOf(file, block) : undefined;
    try {
      if (kind === "public" || !key) key = createPublicKey(key ?? toPem(block));
    } catch {
      throw invalid(block.line, "the block is damaged or lacks lines");
    }
    if (key.asymmetricKeyType !== keyTypes[family])
      throw invalid(block.line, `the key's type is ${key.asymmetricKeyType}`);
    return key;
  };
  const sign = parse(pems.privatePem, "private");
  const given = parse(pems.publicPem, "public");
  if (!sign && !given) throw missingKey(pems.privatePem ?? pems.publicPem);
  if (sign && given && isMismatch(createPublicKey(sign), given)) {
    throw new Error("auth: public and private keys don't match");
  }
  return { sign, verify: sign ? createPublicKey(sign) : (given as KeyObject) };
}

/**
 * Compares keys as etcd does: only keys that differ in every component count as a mismatch. Other differences are
 * ignored, and tokens are verified with the public key derived from the private key.
 */
function isMismatch(own: KeyObject, given: KeyObject): boolean {
  const a = own.export({ format: "jwk" });
  const b = given.export({ format: "jwk" });
  if (a.kty === "RSA") return a.e !== b.e && a.n !== b.n;
  if (a.kty === "EC") return a.crv !== b.crv && a.x !== b.x && a.y !== b.y;
  return a.x !== b.x;
}

export async function openJwtTokens(
  settings: ReadonlyMap<string, string>,
  { clock, logger }: TokenOptions,
): Promise<Pick<TokenProvider, "callerOf" | "issue" | "stop">> {
  const { method, keys, ttlMs } = parseSettings(settings, logger);
  // Load the library only when JWTs are in use.
  const jose = await import("jose");
  /** Verified tokens in order of last use, least recent first. */
  const cache = new Map<string, { readonly caller: Caller; readonly validUntilMs: number }>();

  async function verify(token: string): Promise<Caller | undefined> {
    let payload: JWTPayload;
    const nowMs = clock.nowMs();
    try {
      const currentDate = dateAt(nowMs);
      ({ payload } = await jose.jwtVerify(token, keys.verify, { algorithms: [method], currentDate }));
      if (payload.iat !== undefined && payload.iat * 1000 > nowMs) throw new Error("Token used before issued");
    } catch (error) {
      logger.warn("failed to parse a JWT token", { "token-fingerprint": fingerprint(token), error });
      return undefined;
    }
    const { username, revision, exp } = payload;
    if (typeof username !== "string") {
      logger.warn("failed to obtain user claims from jwt token");
      return undefined;
    }
    if (typeof revision !== "number" || revision < 0) {
      logger.warn("failed to obtain revision claims from jwt token");
      return undefined;
    }
    const caller = { username, authRevision: Math.min(Math.trunc(revision), Number.MAX_SAFE_INTEGER) };
    if (cache.size >= VERIFIED_TOKENS_MAX) {
      const [oldest = ""] = cache.keys();
      cache.delete(oldest);
    }
    cache.set(token, { caller, validUntilMs: exp === undefined ? Number.POSITIVE_INFINITY : exp * 1000 });
    return caller;
  }

  return {
    callerOf(token) {
      if (token.length > JWT_CHARS_MAX) return undefined;
      const cached = cache.get(token);
      if (!cached) return verify(token);
      cache.delete(token);
      if (clock.nowMs() >= cached.validUntilMs) return verify(token);
      cache.set(token, cached);
      return cached.caller;
    },
    async issue({ username, authRevision }) {
      if (!keys.sign) throw new EtcdError("VerifyOnlyKey");
      const exp = Math.floor((clock.nowMs() + ttlMs) / 1000);
      return new jose.SignJWT({ exp, revision: authRevision, username })
        .setProtectedHeader({ alg: method, typ: "JWT" })
        .sign(keys.sign);
    },
    stop: () => cache.clear(),
  };
}
