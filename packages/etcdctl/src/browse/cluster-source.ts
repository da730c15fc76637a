// A cluster as a source of keys for listings and searches. etcd refuses a whole range if the user may not read all of
// it; this source then reads the parts that the user's roles permit.
import { ERROR, ExitError, type Flags, type Io, quote, terminalText } from "@etcd-ts/cli";
import {
  isBeforeEnd,
  type KeyRequest,
  type KeyResponse,
  type KeySource,
  type KeySpan,
  keyAfter,
  overlap,
  type StoredKey,
  UnreadableError,
} from "@etcd-ts/sources";
import { Auth, KV, PermissionType, type ResponseHeader } from "@etcd-ts/client/wire";
import { isOpen, rangeText } from "../args/keys.ts";
import { listableRange } from "../bulk/listing.ts";
import type { Connected } from "../context.ts";
import { errorText, isDenied, isTransient, kindOf } from "../errors.ts";

export interface ClusterSource extends KeySource {
  /** The ranges that the user may read, in order; undefined unless the cluster has refused a request. */
  readonly readable: readonly KeySpan[] | undefined;
  /** That of the first response. */
  readonly header: ResponseHeader | undefined;
}

type Connection = Pick<Connected, "client" | "timeoutMs" | "tls">;

/**
 * `read` throws an ExitError of one sentence for a lost connection, a missing permission, and a compacted or future
 * revision; its cause is the client's error. The source keeps the permissions that it has read, so use one for each listing.
 */
export function clusterSource(flags: Flags, connection: Connection, { serializable = false } = {}): ClusterSource {
  const { client, timeoutMs } = connection;
  let readable: readonly KeySpan[] | undefined;
  let firstHeader: ResponseHeader | undefined;
  const readWhole = async (request: KeyRequest): Promise<KeyResponse> => {
    const { header, kvs, count } = await client.call(KV.methods.range, { ...request, serializable }, { timeoutMs });
    firstHeader ??= header;
    return { revision: request.revision || (header?.revision ?? 0), kvs, count };
  };
  const readParts = async (request: KeyRequest, spans: readonly KeySpan[]): Promise<KeyResponse> => {
    let { revision } = request;
    let kvs: readonly StoredKey[] = [];
    let count = 0;
    for (const part of partsOf(request, spans)) {
      const read = await readWhole({ ...request, ...part, revision, limit: Math.max(request.limit - kvs.length, 1) });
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
      return await readWhole(request);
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
    get readable() {
      return readable;
    },
    get header() {
      return firstHeader;
    },
    read: (request) =>
      read(request).catch((error: unknown) => {
        const reason = REVISION_ERRORS[kindOf(error) ?? ""];
        throw reason
          ? new ExitError(ERROR, `revision ${request.revision} ${reason}`, { cause: error })
          : explainSilence(error, connection);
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
export function noteUnreadable({ err }: Io, { readable }: ClusterSource): void {
  if (readable) err.write(`Other keys may exist: this user may read only ${terminalText(spansText(readable))}.\n`);
}

const REVISION_ERRORS: Readonly<Record<string, string>> = {
  Compacted: "has been compacted, so the cluster cannot show it; read a later one, or a backup",
  FutureRevision: "does not exist yet",
};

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
  const granted = await Promise.all(roles.map((role) => client.call(Auth.methods.roleGet, { role }, { timeoutMs })));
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
