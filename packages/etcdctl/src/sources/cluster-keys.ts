// The keys of a cluster. etcd refuses a whole range if the user may not read all of it; listings and searches then read
// the parts that the user's roles permit.
import { ERROR, ExitError, type Flags, type Io, mapBounded, quote, terminalText } from "@etcd-ts/cli";
import { Auth, KV, Lease, PermissionType, type ResponseHeader } from "@etcd-ts/client/wire";
import {
  CompactedError,
  isBeforeEnd,
  type KeyRequest,
  type KeyResponse,
  type KeySpan,
  keyAfter,
  overlap,
  type StateSource,
  type StoredKey,
  UnreadableError,
} from "@etcd-ts/sources";
import { isOpen, listableRange, rangeText } from "../args/keys.ts";
import { throttled } from "../bulk/throttle.ts";
import type { Connected } from "../context.ts";
import { errorText, isDenied, isTransient, kindOf } from "../errors.ts";
import { CALLS_AT_ONCE_MAX } from "../limits.ts";

export interface ClusterKeys extends StateSource {
  /** The ranges that the user may read, in order; undefined unless the cluster has refused a request. */
  readonly readable?: readonly KeySpan[] | undefined;
  /** That of the first response. */
  readonly header: ResponseHeader | undefined;
}

type Connection = Pick<Connected, "client" | "timeoutMs" | "tls">;

interface MemberOptions {
  readonly serializable?: boolean | undefined;
  /** A clock. With it, requests pause while other clients write. */
  readonly throttledBy?: (() => number) | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface ClusterKeysOptions extends MemberOptions {
  /** Reads whole ranges or fails, with etcd's own error. */
  readonly isStrict?: boolean;
}

/** Returns the keys as etcd gives them: a range is read whole or not at all, and errors keep etcd's texts. */
export function memberKeys({ client, timeoutMs }: Connection, options: MemberOptions = {}): ClusterKeys {
  const { serializable = false, throttledBy, signal } = options;
  const reader = throttledBy ? throttled(client, throttledBy) : client;
  // Several reads may be under way.
  const callOptions = { timeoutMs, timesOutOnSilence: true, waitsBehindOthers: true, ...(signal && { signal }) };
  let firstHeader: ResponseHeader | undefined;
  return {
    get header() {
      return firstHeader;
    },
    async read({ key, rangeEnd, revision, limit, keysOnly }) {
      const range = (isLocal: boolean) =>
        reader.call(KV.methods.range, { key, rangeEnd, revision, limit, keysOnly, serializable: isLocal }, callOptions);
      try {
        // A revision is the same on every member that has it, so the leader need not confirm each page.
        const isLocal = serializable || (revision > 0 && firstHeader !== undefined);
        const { header, kvs, count, more } = await range(isLocal).catch((error: unknown) =>
          isLocal && !serializable && kindOf(error) === "FutureRevision" ? range(false) : Promise.reject(error),
        );
        firstHeader ??= header;
        return { revision: revision || (header?.revision ?? 0), kvs, count, more };
      } catch (error) {
        throw kindOf(error) === "Compacted" ? new CompactedError(errorText(error), { cause: error }) : error;
      }
    },
    grantedTtls: (leases) =>
      mapBounded(leases, CALLS_AT_ONCE_MAX, async (id) => {
        return (await client.call(Lease.methods.leaseTimeToLive, { id }, callOptions)).grantedTtl;
      }),
  };
}

/**
 * `read` throws an ExitError of one sentence for a lost connection, a missing permission, and a compacted or future
 * revision; its cause is the client's error. The result keeps the permissions that it has read, so use one for each listing.
 */
export function clusterKeys(flags: Flags, connection: Connection, options: ClusterKeysOptions = {}): ClusterKeys {
  const member = memberKeys(connection, options);
  if (options.isStrict) return member;
  let readable: readonly KeySpan[] | undefined;
  const readParts = async (request: KeyRequest, spans: readonly KeySpan[]): Promise<KeyResponse> => {
    let { revision } = request;
    let kvs: readonly StoredKey[] = [];
    let count = 0;
    for (const part of partsOf(request, spans)) {
      const read = await member.read({ ...request, ...part, revision, limit: Math.max(request.limit - kvs.length, 1) });
      revision = read.revision;
      kvs = kvs.concat(read.kvs).slice(0, request.limit);
      count += read.count;
    }
    return { revision, kvs, count };
  };
  const read = async (request: KeyRequest): Promise<KeyResponse> => {
    if (readable) {
      // Without a part, only an earlier request can give the revision.
      if (request.revision === 0 && partsOf(request, readable).length === 0) throw denial(request, readable, undefined);
      return readParts(request, readable);
    }
    try {
      return await member.read(request);
    } catch (error) {
      if (!isDenied(error)) throw error;
      const spans = await readableSpans(flags, connection).catch((cause: unknown) => {
        if (isTransient(cause)) throw cause;
        return undefined;
      });
      if (!spans || partsOf(request, spans).length === 0) throw denial(request, spans, error);
      readable = spans;
      return readParts(request, spans);
    }
  };
  return {
    ...member,
    get readable() {
      return readable;
    },
    get header() {
      return member.header;
    },
    read: (request) =>
      read(request).catch((error: unknown) => {
        const [revision, options] = [`revision ${request.revision}`, { cause: error }];
        if (error instanceof CompactedError) {
          const advice = "read a later one, or a backup";
          throw new CompactedError(`${revision} has been compacted, so the cluster cannot show it; ${advice}`, options);
        }
        if (kindOf(error) === "FutureRevision") throw new ExitError(ERROR, `${revision} does not exist yet`, options);
        throw explainSilence(error, connection);
      }),
  };
}

/** Returns one sentence in place of a timeout or a lost connection, and other errors unchanged. */
export function explainSilence(error: unknown, { client }: Pick<Connection, "client">): unknown {
  if (!isTransient(error)) return error;
  const address = client.endpoints.join(",");
  const text = errorText(error).endsWith("not supported for learner")
    ? `${address} is a learner; choose another member, or read with --consistency=s`
    : `the cluster at ${address} is unreachable or has no leader: ${errorText(error)}`;
  return new ExitError(ERROR, text, { cause: error });
}

/** Tells the user if a result may lack keys. */
export function noteUnreadable({ err }: Io, { readable }: Pick<ClusterKeys, "readable">): void {
  if (readable) err.write(`Other keys may exist: this user may read only ${terminalText(spansText(readable))}.\n`);
}

const partsOf = (span: KeySpan, spans: readonly KeySpan[]): KeySpan[] =>
  spans.flatMap((each) => overlap(span, each) ?? []);

/** Maximum number of ranges that a message names. */
const NAMED_SPANS_MAX = 5;

/** For example `the keys under /a/ and the key "/b"`. */
export function spansText(spans: readonly KeySpan[]): string {
  const texts = spans.slice(0, NAMED_SPANS_MAX).map(({ key, rangeEnd }) => {
    const isOneKey = Buffer.compare(keyAfter(key), rangeEnd) === 0;
    return isOneKey ? `the key ${quote(key)}` : `the keys ${rangeText({ key, rangeEnd })}`;
  });
  if (spans.length > texts.length) texts.push(`${spans.length - texts.length} more ranges`);
  return texts.join(" and ");
}

function denial(request: KeySpan, spans: readonly KeySpan[] | undefined, cause: unknown): ExitError {
  const advice = !spans
    ? `may not read ${spansText([request])}; name a prefix that one of their roles grants`
    : spans.length === 0
      ? "has no role that may read keys"
      : `may read only ${spansText(spans)}`;
  return new UnreadableError(ERROR, `permission denied: this user ${advice}`, { cause });
}

/** Returns the name of --user, or else the common name of the client's certificate. */
async function userName(flags: Flags, { tls }: Connection): Promise<string> {
  const user = flags.string("user");
  if (user !== "") return flags.string("password") || flags.string("password-file") ? user : (user.split(":")[0] ?? "");
  const cert = tls?.cert ?? tls?.reload?.().cert;
  const { X509Certificate } = await import("node:crypto");
  return String(new X509Certificate(cert ?? "").toLegacyObject().subject.CN);
}

/** Returns the ranges in order, with those joined that touch. etcd lets users read their own roles. */
async function readableSpans(flags: Flags, connection: Connection): Promise<readonly KeySpan[]> {
  const { client, timeoutMs } = connection;
  const { roles } = await client.call(Auth.methods.userGet, { name: await userName(flags, connection) }, { timeoutMs });
  const granted = await mapBounded(roles, CALLS_AT_ONCE_MAX, (role) =>
    client.call(Auth.methods.roleGet, { role }, { timeoutMs }),
  );
  const sorted = granted
    .flatMap(({ perm }) => perm.filter(({ permType }) => permType !== PermissionType.Write).map(listableRange))
    .sort((a, b) => Buffer.compare(a.key, b.key));
  const spans: KeySpan[] = [];
  for (const span of sorted) {
    const last = spans.at(-1);
    if (!last || (!isOpen(last.rangeEnd) && Buffer.compare(last.rangeEnd, span.key) < 0)) spans.push(span);
    else if (!isOpen(last.rangeEnd) && isBeforeEnd(last.rangeEnd, span.rangeEnd)) {
      spans[spans.length - 1] = { key: last.key, rangeEnd: span.rangeEnd };
    }
  }
  return spans;
}
