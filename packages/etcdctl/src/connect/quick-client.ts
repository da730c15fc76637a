// A client for commands that make one or two calls and exit. Loading a gRPC library takes longer than the call itself,
// so this client uses node:http2 directly. It loads the full client and hands the call over only in unusual cases: no
// endpoint responds, authentication fails, or a call that is safe to retry has lost its member. Both clients
// follow `retryPolicy`.
import { type ClientHttp2Session, constants, type IncomingHttpHeaders } from "node:http2";
import type { CallOptions, Client, ClientOptions, MethodOf } from "@etcd-ts/client";
import { onSilence } from "@etcd-ts/client/internal";
import { etcdErrorFromStatus, NOT_CONNECTED, REFUSED_STREAM, retryPolicy } from "@etcd-ts/client/wire/internal";
import { ClientTls, parseEndpoint } from "@etcd-ts/client/net";
import { Auth, Code } from "@etcd-ts/client/wire";
import type { CallClient } from "../context.ts";
import { DEADLINE_TEXT } from "../errors.ts";
import { Attempt, HEAD_START_MS, monotonicMs } from "./attempt.ts";
import { isWellFormed } from "./endpoint-form.ts";

/** The longest wait for the first packet of an only endpoint. */
const HANDSHAKE_MS_MAX = 2_000;
/** Larger requests go to the full client, which enforces etcd's size limit. */
const QUICK_REQUEST_BYTES_MAX = 1 << 20;
/** A read that has no response after this time makes the client probe its member, which has the same time to answer. */
const PATIENCE_MS = 1_000;
/** More than the HTTP/2 frames with which a member acknowledges or refuses a probe. */
const CONTROL_BYTES_MAX = 1024;
/** The most that the header grpc-timeout can say in milliseconds: 27 hours. */
const TIMEOUT_MS_MAX = 99_999_999;
/** The server may have got the request, and begun to count, a little before this process does. */
const DEADLINE_SLACK_MS = 5;
const LENGTH_PREFIX_BYTES = 5;

/** Returns whether this client can be used: all endpoints are TCP addresses, and no message size limit is set. */
export const isQuick = ({ endpoints, sendBytesMax, receiveBytesMax }: ClientOptions): boolean =>
  sendBytesMax === undefined && receiveBytesMax === undefined && endpoints.length > 0 && endpoints.every(isTcp);

/** Returns false for Unix sockets and malformed endpoints. */
function isTcp(endpoint: string): boolean {
  const { path, host } = parseEndpoint(endpoint, false);
  return path === undefined && /^[\w.:%-]+$/.test(host) && isWellFormed(endpoint) && /:\d+\/?$/.test(endpoint);
}

/** Thrown when the full client has to make the call. */
class Handover extends Error {}
/** Thrown if the endpoint has lost its connection, has no leader or is a learner; the request had no effect. */
class TryNext extends Error {}

/** The outcome of one request; `message` is set if the code is OK. */
interface Reply {
  readonly code: number;
  readonly details: string;
  readonly message?: Uint8Array;
}

interface Call {
  readonly path: string;
  readonly body: Uint8Array;
  readonly isRepeatable: boolean;
  readonly hasChoice: boolean;
}

export interface QuickOptions extends ClientOptions {
  /** Called with the reason when a connection attempt fails; the full client then tries again. */
  readonly onDialFailed?: ((message: string) => void) | undefined;
  /** The round trip to the endpoints, if the caller has measured it. */
  readonly roundTripMs?: number | undefined;
  /** Whether the full client gets only the time that is left of a call, and does not start its timeout anew. */
  readonly sharesTimeout?: boolean | undefined;
}

export class QuickClient implements CallClient {
  readonly #options: QuickOptions;
  readonly #openFully: () => Promise<Client>;
  readonly #attempts = new Map<string, Attempt>();
  /** Endpoints in the order in which they are tried; starts at a random one to distribute the load. */
  #order: readonly string[];
  readonly #tls: ClientTls;
  #token: string | undefined;
  #full: Promise<Client> | undefined;

  /** @param openFully loads and opens the full client */
  constructor(options: QuickOptions, openFully: () => Promise<Client>) {
    this.#options = options;
    this.#openFully = openFully;
    this.#tls = new ClientTls({ ...options.tls, isLean: true });
    if (typeof options.token === "string") this.#token = options.token;
    const start = Math.floor(Math.random() * options.endpoints.length);
    this.#order = [...options.endpoints.slice(start), ...options.endpoints.slice(0, start)];
  }

  get endpoints(): readonly string[] {
    return this.#options.endpoints;
  }

  async call<Request, Response>(
    method: MethodOf<Request, Response>,
    request: Request,
    options: CallOptions = {},
  ): Promise<Response> {
    const start = monotonicMs();
    const remaining = (): CallOptions =>
      options.timeoutMs === undefined
        ? options
        : { ...options, timeoutMs: options.timeoutMs - (monotonicMs() - start) };
    if (!this.#full && options.signal === undefined && (options.timeoutMs ?? 1) > 0) {
      const body = method.request.encode(request);
      if (body.length <= QUICK_REQUEST_BYTES_MAX) {
        try {
          const { path } = method;
          const hasChoice = options.endpoint === undefined && this.#order.length > 1;
          const call = { path, body, hasChoice, isRepeatable: retryPolicy.isRepeatable(path, request) };
          return method.response.decode(await this.#callAny(call, remaining));
        } catch (error) {
          if (!(error instanceof Handover)) throw error;
        }
      }
    }
    this.#full ??= this.#openFully();
    return (await this.#full).call(method, request, remaining());
  }

  /** Tries one endpoint after the other until one responds. */
  async #callAny(call: Call, remaining: () => CallOptions): Promise<Uint8Array> {
    const { endpoint, requireLeader, timeoutMs } = remaining();
    const untried = endpoint === undefined ? [...this.#order] : [endpoint];
    while (untried.length > 0) {
      const { target, session } = await this.#takeConnected(untried, this.#handshakeMs(timeoutMs));
      try {
        await this.#login(session, call.hasChoice);
        const asksForLeader = requireLeader ?? retryPolicy.asksForLeader(call, untried.length === 0);
        const reply = await this.#send(session, call, { ...remaining(), requireLeader: asksForLeader });
        return reply.message ?? this.#fail(reply, call, target, asksForLeader);
      } catch (error) {
        if (!(error instanceof TryNext)) throw error;
        this.#putLast(target);
      }
    }
    throw new Handover();
  }

  /** Throws what follows a failed attempt: TryNext, Handover, or the error for the caller. */
  #fail(reply: Reply, call: Call, target: string, askedForLeader: boolean): never {
    const next = retryPolicy.after(reply, call, askedForLeader);
    if (next === "elsewhere") throw new TryNext();
    if (next === "again" || retryPolicy.isStaleLogin(reply, this.#token !== undefined)) throw new Handover();
    const { code, details } = reply;
    this.#options.onAttemptFailed?.({ target, attempt: 0, code, details });
    if (code === Code.DeadlineExceeded) throw rpcError(code, details);
    throw etcdErrorFromStatus(code, details) ?? rpcError(code, details);
  }

  async #login(session: ClientHttp2Session, hasChoice: boolean): Promise<void> {
    const { username, password, dialTimeoutMs } = this.#options;
    if (!username || !password || this.#token !== undefined) return;
    const { path, request, response } = Auth.methods.authenticate;
    const call = { path, body: request.encode({ name: username, password }), isRepeatable: true, hasChoice };
    const reply = await this.#send(session, call, { timeoutMs: dialTimeoutMs, requireLeader: hasChoice });
    if (retryPolicy.after(reply, call, hasChoice) === "elsewhere") throw new TryNext();
    // The full client retries a failed authentication and reports its error.
    if (!reply.message) throw new Handover();
    this.#token = response.decode(reply.message).token;
  }

  /** Sends a call. A read that another member could serve is given up if its member turns out to be of no use. */
  async #send(session: ClientHttp2Session, call: Call, options: CallOptions): Promise<Reply> {
    const sent = { ...options, token: this.#token };
    if (!call.hasChoice || !call.isRepeatable) return this.#unary(session, call, sent);
    const abandon = new AbortController();
    let isWaiting = true;
    const timer = setTimeout(async () => {
      const probe = { path: retryPolicy.probe.path, body: retryPolicy.probe.encode() };
      const { bytesRead } = session.socket ?? {};
      const reply = await this.#unary(session, probe, { timeoutMs: PATIENCE_MS, requireLeader: true });
      if (!isWaiting) return;
      // On a slow link, the probe waits behind the response.
      const isReceiving = (session.socket?.bytesRead ?? 0) - (bytesRead ?? 0) > CONTROL_BYTES_MAX;
      if (isReceiving || retryPolicy.passesProbe(reply)) timer.refresh();
      else abandon.abort();
    }, PATIENCE_MS);
    try {
      return await this.#unary(session, call, { ...sent, signal: abandon.signal });
    } finally {
      isWaiting = false;
      clearTimeout(timer);
    }
  }

  #unary(
    session: ClientHttp2Session,
    { path, body }: Pick<Call, "path" | "body">,
    { timeoutMs: leftMs, requireLeader, token, signal, timesOutOnSilence }: CallOptions,
  ): Promise<Reply> {
    // Connecting may have used up the time.
    const timeoutMs = leftMs === undefined ? undefined : Math.min(Math.max(Math.ceil(leftMs), 1), TIMEOUT_MS_MAX);
    if (session.closed || session.destroyed) return Promise.resolve(NOT_CONNECTED);
    return new Promise((resolve) => {
      const stream = session.request({
        ":method": "POST",
        ":path": path,
        "content-type": "application/grpc",
        te: "trailers",
        ...(timeoutMs === undefined || timesOutOnSilence ? {} : { "grpc-timeout": `${timeoutMs}m` }),
        ...(requireLeader ? { hasleader: "true" } : {}),
        ...(token === undefined ? {} : { token }),
      });
      const chunks: Buffer[] = [];
      let bytesRead = 0;
      let hasBegun = false;
      let end: { code: number; details: string } | undefined;
      const giveUp = (reply: Reply): void => {
        clearTimeout(timer);
        resolve(reply);
        stream.close(constants.NGHTTP2_CANCEL);
      };
      const timeout = { code: Code.DeadlineExceeded, details: DEADLINE_TEXT };
      const isTotal = timeoutMs !== undefined && !timesOutOnSilence;
      const deadlineMs = isTotal ? monotonicMs() + timeoutMs : Number.POSITIVE_INFINITY;
      const expire = (): void => giveUp(timeout);
      const timer =
        timeoutMs && (isTotal ? setTimeout(expire, timeoutMs) : onSilence(timeoutMs, () => bytesRead, expire));
      signal?.addEventListener("abort", () => giveUp({ code: Code.Unavailable, details: "the member is of no use" }));
      const onHeaders = (headers: IncomingHttpHeaders): void => {
        hasBegun = true;
        const status = headers["grpc-status"];
        const httpStatus = Number(headers[":status"] ?? constants.HTTP_STATUS_OK);
        // A proxy has answered with a page of its own.
        if (status === undefined && httpStatus !== constants.HTTP_STATUS_OK)
          end ??= { code: Code.Unavailable, details: `Received HTTP status code ${httpStatus}` };
        if (status === undefined || end) return;
        end = { code: Number(status), details: decodeURIComponentSafe(String(headers["grpc-message"] ?? "")) };
      };
      stream.on("response", onHeaders);
      stream.on("trailers", onHeaders);
      stream.on("data", (chunk: Buffer) => {
        chunks.push(chunk);
        bytesRead += chunk.length;
      });
      stream.on("error", (error: NodeJS.ErrnoException) => {
        // After an error of the session, `rstCode` is the code of its GOAWAY, which says nothing about this stream.
        const isRefused =
          error.code === "ERR_HTTP2_STREAM_ERROR" && stream.rstCode === constants.NGHTTP2_REFUSED_STREAM;
        end ??= isRefused && !hasBegun ? REFUSED_STREAM : { code: Code.Unavailable, details: error.message };
      });
      stream.on("close", () => {
        clearTimeout(timer);
        // etcd resets the stream at the deadline, and may do so before the timer fires.
        if (!end && monotonicMs() >= deadlineMs - DEADLINE_SLACK_MS) return resolve(timeout);
        const { code, details } = end ?? { code: Code.Unavailable, details: "the connection was closed" };
        if (code !== Code.Ok) return resolve(code === Code.DeadlineExceeded ? timeout : { code, details });
        const all = Buffer.concat(chunks.splice(0));
        if (all.length < LENGTH_PREFIX_BYTES) resolve({ code: Code.Internal, details: "no message in the response" });
        else if (all[0] !== 0) resolve({ code: Code.ResourceExhausted, details: "unexpected compressed response" });
        else resolve({ code, details, message: all.subarray(LENGTH_PREFIX_BYTES) });
      });
      const message = Buffer.alloc(LENGTH_PREFIX_BYTES + body.length);
      message.writeUInt32BE(body.length, 1);
      message.set(body, LENGTH_PREFIX_BYTES);
      stream.end(message);
    });
  }

  /**
   * Until its first packet, a distant member looks like one that is down. Returns the time to wait for it that delays no
   * failure. A login has a timeout of its own, and one of several endpoints can wait while the others are tried.
   */
  #handshakeMs(timeoutMs = Number.POSITIVE_INFINITY): number {
    const { sharesTimeout, endpoints, username } = this.#options;
    return sharesTimeout && endpoints.length === 1 && !username ? Math.min(HANDSHAKE_MS_MAX, timeoutMs / 2) : 0;
  }

  #putLast(target: string): void {
    this.#order = [...this.#order.filter((other) => other !== target), ...this.#order.filter((one) => one === target)];
  }

  /**
   * Returns the first of the endpoints to have a connection, and removes it from the list, with those that have failed or stalled.
   * Each endpoint has a head start on the next, and its attempt goes on after that.
   * @throws Handover once all have failed or stalled
   */
  async #takeConnected(
    untried: string[],
    handshakeMs: number,
  ): Promise<{ readonly target: string; readonly session: ClientHttp2Session }> {
    const begun: { readonly target: string; readonly attempt: Attempt }[] = [];
    for (;;) {
      const open = begun.filter(({ attempt }) => !attempt.hasFailed);
      const first = open.find(({ attempt }) => attempt.session);
      if (first?.attempt.session) {
        for (const { target } of begun.slice(0, begun.indexOf(first))) this.#putLast(target);
        const waiting = open.filter((each) => each !== first && each.attempt.stallsAtMs > monotonicMs());
        untried.push(...waiting.map(({ target }) => target));
        return { target: first.target, session: first.attempt.session };
      }

      const latest = begun.at(-1)?.attempt;
      const nextAtMs = latest && !latest.hasFailed ? latest.startMs + HEAD_START_MS : 0;
      const stallsAtMs = Math.max(0, ...open.map(({ attempt }) => attempt.stallsAtMs));
      const waitMs = (untried.length > 0 ? nextAtMs : stallsAtMs) - monotonicMs();
      if (waitMs > 0) {
        await firstWithin(
          waitMs,
          open.map(({ attempt }) => attempt.ended),
        );
        continue;
      }

      const target = untried.shift();
      if (target === undefined) throw new Handover();
      begun.push({ target, attempt: this.#attempts.get(target) ?? this.#begin(target, handshakeMs) });
    }
  }

  /** @throws Handover if the certificates are unusable, which the full client reports */
  #begin(text: string, handshakeMs: number): Attempt {
    const { tls: tlsOptions, onDialFailed, roundTripMs = 0 } = this.#options;
    const onError = ({ message }: Error): void => onDialFailed?.(message);
    const endpoint = parseEndpoint(text, tlsOptions !== undefined);
    const tls = endpoint.isTls ? this.#tls : undefined;
    try {
      // Loading the system's CAs takes time that is not the endpoint's.
      tls?.current();
    } catch (error) {
      onError(error as Error);
      throw new Handover();
    }

    const onEnd = (): void => void (this.#attempts.get(text) === attempt && this.#attempts.delete(text));
    const attempt = new Attempt(endpoint, { tls, roundTripMs, handshakeMs, onError, onEnd });
    this.#attempts.set(text, attempt);
    return attempt;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const attempt of this.#attempts.values()) attempt.close();
    const full = await this.#full?.catch(() => undefined);
    await full?.[Symbol.asyncDispose]();
  }
}

/** Waits for the first of some events, or for a time. */
function firstWithin(waitMs: number, events: readonly Promise<void>[]): Promise<void> {
  let timer: NodeJS.Timeout;
  const timeout = new Promise<void>((resolve) => {
    // What has arrived while this process was busy is read before the immediate runs.
    timer = setTimeout(() => setImmediate(resolve), waitMs);
  });
  return Promise.race([timeout, ...events]).finally(() => clearTimeout(timer));
}

/** errors.ts recognises this error by its name, like those of the client library. */
function rpcError(code: number, details: string): Error {
  return Object.assign(new Error(details), { name: "RpcError", code, details });
}

function decodeURIComponentSafe(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
