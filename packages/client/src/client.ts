/**
 * The client of one cluster: its connections, its authentication, and the three kinds of call (unary, server stream,
 * bidirectional stream). The service clients (`kv`, `lease`, `cluster`, `maintenance`, `auth`) and {@link Keyspace} use
 * these calls.
 *
 * A call waits for a connected endpoint, sends its token, and is retried according to `retry.ts`. It ends when the
 * response arrives, the timeout expires or the signal is aborted.
 */
import type { ClientDuplexStream, ClientReadableStream, Metadata } from "@grpc/grpc-js";
import { AuthClient } from "./auth.ts";
import { Channels, type Connection, type Grpc } from "./channels.ts";
import { ClusterClient } from "./cluster.ts";
import {
  ConnectionError,
  closedError,
  codeOf,
  DEADLINE_TEXT,
  noEndpointsError,
  RpcError,
  statusError,
} from "./errors.ts";
import { DeprecatedCalls } from "./deprecated.ts";
import { LeaseClient } from "./lease.ts";
import { MaintenanceClient } from "./maintenance.ts";
import type { CallOptions, ClientOptions, ConnectOptions } from "./options.ts";
import { ATTEMPTS_MAX, isRepeatable, pauseMs, sleep, waitWithin, wasNeverSent } from "./retry.ts";
import { Auth, Code, type ErrorKind, EtcdError } from "./wire/index.ts";

const DEFAULT_ENDPOINT = "127.0.0.1:2379";
const DEFAULT_DIAL_TIMEOUT_MS = 5_000;
const DEFAULT_SEND_BYTES_MAX = 2 * 1024 * 1024;

const dialTimeoutMs = (options: ClientOptions): number => options.dialTimeoutMs ?? DEFAULT_DIAL_TIMEOUT_MS;
const deadlineOf = ({ timeoutMs }: CallOptions): number =>
  timeoutMs === undefined ? Number.POSITIVE_INFINITY : Date.now() + timeoutMs;

/** A gRPC method, such as those of the services in `wire`. */
export interface MethodOf<Request, Response> {
  readonly path: string;
  readonly request: { encode(request: Request): Uint8Array };
  readonly response: { decode(bytes: Uint8Array): Response };
}

/** A bidirectional stream. `write` after the end is ignored; iteration ends with the stream or throws its status. */
export interface Duplex<Request, Response> extends AsyncIterable<Response> {
  readonly endpoint: string;
  write(request: Request): void;
  /** Half-closes the stream: no more requests follow, responses may still arrive. */
  end(): void;
  /** Cancels the stream immediately. */
  cancel(): void;
}

/**
 * Creates a client. The default endpoint is 127.0.0.1:2379. If a username and a password are set, authenticates
 * within the dial timeout. Without them no connection is made before the first call.
 */
export function connect(options: ConnectOptions = {}): Promise<Client> {
  return Client.open(options);
}

/** A client of one cluster. */
export class Client extends DeprecatedCalls implements AsyncDisposable {
  override readonly lease: LeaseClient = new LeaseClient(this);
  readonly cluster: ClusterClient = new ClusterClient(this);
  readonly maintenance: MaintenanceClient = new MaintenanceClient(this);
  readonly auth: AuthClient = new AuthClient(this);
  readonly #grpc: Grpc;
  readonly #options: ClientOptions;
  readonly #channels: Channels;
  /** Calls and streams in progress; cancelled when the client closes. */
  readonly #running = new Set<{ cancel(): void }>();
  #isClosed = false;
  #token: string | undefined;
  #login: Promise<void> | undefined;

  /** @internal */
  static async open(options: ConnectOptions): Promise<Client> {
    const endpoints = [options.endpoints ?? DEFAULT_ENDPOINT].flat();
    if (endpoints.every((endpoint) => endpoint === "")) throw noEndpointsError();
    const client = new Client(await import("@grpc/grpc-js"), { ...options, endpoints });
    try {
      await client.login();
      return client;
    } catch (error) {
      client.close();
      throw error;
    }
  }

  private constructor(grpc: Grpc, options: ClientOptions) {
    super();
    this.#grpc = grpc;
    this.#options = options;
    this.#channels = new Channels(grpc, options);
  }

  /** The endpoints that calls choose from. */
  get endpoints(): readonly string[] {
    return this.#channels.endpoints;
  }

  /** Replaces the endpoints, for example with those from `cluster.memberList()`. Open streams keep their connection. */
  setEndpoints(endpoints: readonly string[]): void {
    this.#channels.setEndpoints(endpoints);
  }

  /**
   * Calls a unary method. Throws EtcdError or RpcError; a call that exceeds its timeout throws RpcError with code 4 and
   * the text "context deadline exceeded".
   */
  override async call<Request, Response>(
    method: MethodOf<Request, Response>,
    request: Request,
    options: CallOptions = {},
  ): Promise<Response> {
    const bytes = method.request.encode(request);
    const sendBytesMax = this.#options.sendBytesMax ?? DEFAULT_SEND_BYTES_MAX;
    const deadlineMs = deadlineOf(options);
    const repeatable = isRepeatable(method.path, request);
    for (let attempt = 0; ; attempt++) {
      let target = options.endpoint ?? this.endpoints[0] ?? "";
      try {
        if (options.timeoutMs !== undefined && options.timeoutMs <= 0) {
          throw new RpcError(Code.DeadlineExceeded, DEADLINE_TEXT);
        }
        const connection = await this.#pick(deadlineMs, options);
        target = connection.endpoint;
        if (bytes.length > sendBytesMax) {
          const text = `trying to send message larger than max (${bytes.length} vs. ${sendBytesMax})`;
          throw new RpcError(Code.ResourceExhausted, text);
        }
        return method.response.decode(await this.#unary(connection, method.path, bytes, deadlineMs, options));
      } catch (error) {
        if (options.signal?.aborted) throw options.signal.reason;
        const code = codeOf(error);
        if (code === undefined) throw error;
        const details = error instanceof RpcError ? error.details : (error as EtcdError).message;
        const { cause } = error as Error;
        const connectionError = cause instanceof ConnectionError ? cause.message : undefined;
        this.#options.onAttemptFailed?.({ target, attempt, code, details, connectionError });
        if (await this.#renewLoginIfStale(method.path, error, attempt, deadlineMs, options)) continue;
        if (Date.now() >= deadlineMs) {
          if (error instanceof RpcError && details === DEADLINE_TEXT) throw error;
          throw new RpcError(Code.DeadlineExceeded, DEADLINE_TEXT, { cause: error });
        }
        // A learner has not executed the call, and another endpoint may be a voter.
        const isLearner = error instanceof EtcdError && error.kind === "NotSupportedForLearner";
        const mayFindVoter = isLearner && options.endpoint === undefined && this.endpoints.length > 1;
        const canRetry = mayFindVoter || (code === Code.Unavailable && (repeatable || wasNeverSent(details)));
        if (!canRetry || attempt + 1 >= ATTEMPTS_MAX) throw error;
        await sleep(pauseMs(), options.signal);
      }
    }
  }

  /**
   * Picks a connection. If no connection has ever succeeded, the endpoints may be wrong. A call without a timeout then
   * fails after the dial timeout, instead of trying forever.
   */
  async #pick(deadlineMs: number, { signal, endpoint }: CallOptions): Promise<Connection> {
    const keepsTrying = this.#options.keepsTrying === true;
    while (deadlineMs === Number.POSITIVE_INFINITY && !keepsTrying && !this.#channels.hasConnected) {
      try {
        return await this.#channels.pick(Date.now() + dialTimeoutMs(this.#options), signal, endpoint);
      } catch (error) {
        const { cause } = error as Error;
        if (codeOf(error) !== Code.DeadlineExceeded) throw error;
        if (!(cause instanceof ConnectionError)) continue; // the server is slow
        const text = `no connection to ${endpoint ?? this.endpoints.join(", ")}: ${cause.message}`;
        throw new RpcError(Code.DeadlineExceeded, text, { cause });
      }
    }
    return this.#channels.pick(deadlineMs, signal, endpoint);
  }

  /**
   * Returns whether to repeat a call that the server rejected because of its token or auth revision. The server has not
   * executed it. If the client uses a password or a token function, fetches a new token first. With a client
   * certificate, the rejection means that users or roles changed during the call, so the call is retried unchanged. A
   * retry can be rejected too, so attempts are limited to 100, as in etcd.
   */
  async #renewLoginIfStale(
    path: string,
    error: unknown,
    attempt: number,
    deadlineMs: number,
    options: CallOptions,
  ): Promise<boolean> {
    if (attempt + 1 >= ATTEMPTS_MAX || path === Auth.methods.authenticate.path) return false;
    if (!this.isStaleLogin(error, options)) return false;
    if (attempt > 0) await sleep(pauseMs(), options.signal);
    await waitWithin({ timeoutMs: deadlineMs - Date.now(), signal: options.signal }, () => this.renewLogin());
    return true;
  }

  /**
   * Whether the client authenticates by password. As in etcd's client, a username without a password is ignored, and so
   * is a password without a username.
   */
  get #usesPassword(): boolean {
    const { username, password } = this.#options;
    return Boolean(username) && Boolean(password);
  }

  #metadata(options: CallOptions): Metadata {
    const metadata = new this.#grpc.Metadata();
    const token = options.token ?? this.#token;
    if (token !== undefined) metadata.set("token", token);
    if (options.requireLeader) metadata.set("hasleader", "true");
    return metadata;
  }

  #unary(
    connection: Connection,
    path: string,
    bytes: Uint8Array,
    deadlineMs: number,
    options: CallOptions,
  ): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const { signal } = options;
      const call = connection.grpc.makeUnaryRequest<Uint8Array, Uint8Array>(
        path,
        serialize,
        deserialize,
        bytes,
        this.#metadata(options),
        { deadline: deadlineMs },
        (error, response) => {
          signal?.removeEventListener("abort", onAbort);
          this.#running.delete(call);
          if (error) reject(this.#isClosed ? closedError() : callError(error));
          else resolve(response ?? new Uint8Array(0));
        },
      );
      this.#running.add(call);
      const onAbort = () => call.cancel();
      signal?.addEventListener("abort", onAbort, { once: true });
    });
  }

  /** Yields the responses of a stream; cancels the call when the generator ends. */
  async *#read<Response>(
    call: ClientReadableStream<Uint8Array>,
    decode: (bytes: Uint8Array) => Response,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<Response, void, void> {
    const onAbort = () => call.cancel();
    if (signal?.aborted) onAbort();
    signal?.addEventListener("abort", onAbort, { once: true });
    this.#running.add(call);
    try {
      for await (const bytes of call) yield decode(bytes as Uint8Array);
      signal?.throwIfAborted();
    } catch (error) {
      if (signal?.aborted) throw signal.reason;
      throw this.#isClosed ? closedError() : callError(error);
    } finally {
      signal?.removeEventListener("abort", onAbort);
      this.#running.delete(call);
      call.cancel();
    }
  }

  /** Calls a server-streaming method. Buffers only a limited number of responses that the caller has not read. */
  async *serverStream<Request, Response>(
    method: MethodOf<Request, Response>,
    request: Request,
    options: CallOptions = {},
  ): AsyncGenerator<Response, void, void> {
    const deadlineMs = deadlineOf(options);
    const bytes = method.request.encode(request);
    for (let attempt = 0; ; attempt++) {
      const connection = await this.#channels.pick(deadlineMs, options.signal, options.endpoint);
      const call = connection.grpc.makeServerStreamRequest<Uint8Array, Uint8Array>(
        method.path,
        serialize,
        deserialize,
        bytes,
        this.#metadata(options),
        { deadline: deadlineMs },
      );
      let hasResponse = false;
      try {
        for await (const response of this.#read(call, method.response.decode, options.signal)) {
          hasResponse = true;
          yield response;
        }
        return;
      } catch (error) {
        if (hasResponse || !(await this.#renewLoginIfStale(method.path, error, attempt, deadlineMs, options)))
          throw error;
      }
    }
  }

  /** Opens a bidirectional stream on a connected endpoint; `timeoutMs` bounds the whole stream. */
  override async duplex<Request, Response>(
    method: MethodOf<Request, Response>,
    options: CallOptions = {},
  ): Promise<Duplex<Request, Response>> {
    const deadlineMs = deadlineOf(options);
    const connection = await this.#channels.pick(deadlineMs, options.signal, options.endpoint);
    const call: ClientDuplexStream<Uint8Array, Uint8Array> = connection.grpc.makeBidiStreamRequest(
      method.path,
      serialize,
      deserialize,
      this.#metadata(options),
      { deadline: deadlineMs },
    );
    // The iterator reports the error; without a listener an error before the iteration would be an unhandled event.
    call.on("error", () => {});
    return {
      endpoint: connection.endpoint,
      write(request) {
        if (call.writable) call.write(method.request.encode(request));
      },
      end: () => void call.end(),
      cancel: () => call.cancel(),
      [Symbol.asyncIterator]: () => this.#read(call, method.response.decode, options.signal),
    };
  }

  /** Fetches a token if the client needs one; concurrent callers share one request. */
  login(): Promise<void> {
    const { token } = this.#options;
    if (token === undefined && !this.#usesPassword) return Promise.resolve();
    this.#login ??= (async () => {
      try {
        this.#token = typeof token === "function" ? await token() : (token ?? (await this.#authenticate()));
      } finally {
        this.#login = undefined;
      }
    })();
    return this.#login;
  }

  async #authenticate(): Promise<string | undefined> {
    const { username: name = "", password = "" } = this.#options;
    const options = { timeoutMs: dialTimeoutMs(this.#options) };
    try {
      return (await this.call(Auth.methods.authenticate, { name, password }, options)).token;
    } catch (error) {
      // The server has authentication disabled: continue without a token, as etcd's client does.
      if (error instanceof EtcdError && error.kind === "AuthNotEnabled") return undefined;
      throw error;
    }
  }

  /**
   * Returns whether a call that failed with `error` may succeed after {@link renewLogin}: the token is no longer valid
   * or, with a client certificate, users or roles have changed during the call. @internal
   */
  override isStaleLogin(error: unknown, options?: CallOptions): boolean {
    const { token } = this.#options;
    if (!(error instanceof EtcdError) || typeof token === "string" || options?.token !== undefined) return false;
    return token || this.#usesPassword ? TOKEN_ERRORS.has(error.kind) : error.kind === "AuthOldRevision";
  }

  /** Replaces the current token with a new one. Does nothing for a client that needs none. @internal */
  override async renewLogin(): Promise<void> {
    this.#token = undefined;
    await this.login();
  }

  /** Closes all connections; calls and streams in progress fail with Canceled. */
  close(): void {
    this.#isClosed = true;
    this.lease.stop();
    this.#channels.close();
    for (const call of [...this.#running]) call.cancel();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }
}

/** Errors for a token that is missing, expired or older than the last change of users and roles. */
const TOKEN_ERRORS: ReadonlySet<ErrorKind> = new Set<ErrorKind>([
  "UserEmpty",
  "InvalidAuthToken",
  "AuthOldRevision",
  "AuthInnerUserEmpty",
  "AuthInnerInvalidToken",
]);

const serialize = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
const deserialize = (bytes: Buffer): Uint8Array => bytes;

function callError(error: unknown): Error {
  const { code, details } = error as { code?: unknown; details?: unknown };
  if (typeof code !== "number") return error as Error;
  const text = typeof details === "string" ? details : "";
  // grpc-js reports this text when the server reset the stream. A caller that cancels never sees this error.
  if (code === Code.Canceled && text === "Call cancelled") {
    return new RpcError(Code.Unavailable, "the connection was closed by the server", { cause: error });
  }
  if (code === Code.DeadlineExceeded && /^Deadline exceeded/.test(text)) {
    return new RpcError(code, DEADLINE_TEXT, { cause: error });
  }
  return statusError(code, text, error);
}
