/** Client options. */
import type { ClusterChoice } from "./one-cluster/choice.ts";

/** Certificates and key, in PEM. */
export interface TlsCredentials {
  /** Certificates of the trusted CAs, each of which may be an intermediate one; default: the system's CAs. */
  readonly ca?: Uint8Array;
  /** Client certificate, followed by its intermediates, and its key; set both or neither. */
  readonly cert?: Uint8Array;
  readonly key?: Uint8Array;
}

/** TLS settings of the client. */
export interface TlsOptions extends TlsCredentials {
  /** Accept any server certificate. For tests and emergencies only. */
  readonly skipVerify?: boolean;
  /** Expected name in the server's certificate, if it differs from the endpoint's host. */
  readonly serverName?: string;
  /**
   * Called for each new connection, so that certificates can be renewed. What it returns replaces `ca`, `cert` and
   * `key`; return the same arrays as long as they are unchanged. If it throws, that connection attempt fails.
   */
  readonly reload?: () => TlsCredentials;
}

/** A failed attempt of a unary call; the call may be retried. */
export interface FailedAttempt {
  /** Endpoint of this attempt. */
  readonly target: string;
  /** 0 for the first attempt. */
  readonly attempt: number;
  readonly code: number;
  readonly details: string;
  /** Why no connection could be made; set only if the call was never sent. */
  readonly connectionError?: string | undefined;
}

/** Options of a client. */
export interface ClientOptions {
  /** `host:port`, `http://host:port`, `https://host:port` or `unix://path`; at least one. */
  readonly endpoints: readonly string[];
  /** Use TLS with these settings for endpoints without a scheme. `http://` endpoints stay plain text. */
  readonly tls?: TlsOptions | undefined;
  /** Set both to authenticate: the client requests a token when it connects, and again when the token has expired. */
  readonly username?: string | undefined;
  readonly password?: string | undefined;
  /**
   * A JWT that another service has issued, with the claims `username`, `revision` and `exp`, or a function that returns
   * one. The function is called again when the token has expired. Takes precedence over username and password.
   */
  readonly token?: string | (() => string | Promise<string>) | undefined;
  /**
   * Timeout for authentication in connect(), and for the first connection if a call or a watch has no timeout of its own.
   * Default: 5,000 ms.
   */
  readonly dialTimeoutMs?: number | undefined;
  /** Whether watches, and calls without a timeout, wait for the first connection beyond `dialTimeoutMs`. Default: false. */
  readonly keepsTrying?: boolean | undefined;
  /** Interval of keepalive pings while calls are open. Default and minimum: 10,000 ms. 0: no pings. */
  readonly keepAliveTimeMs?: number | undefined;
  /** How long to wait for the reply to a keepalive ping before the connection is closed. Default: 20,000 ms. */
  readonly keepAliveTimeoutMs?: number | undefined;
  /** Also send keepalive pings while no call is in progress. Default: false. */
  readonly keepAliveWithoutCalls?: boolean | undefined;
  /** Maximum size of an encoded request. Default: 2 MiB, as in etcd's client. */
  readonly sendBytesMax?: number | undefined;
  /** Maximum size of an encoded response. Default: 2 GiB, the most that grpc supports. */
  readonly receiveBytesMax?: number | undefined;
  /** Called after each failed attempt of a unary call, before it is retried or fails. */
  readonly onAttemptFailed?: ((attempt: FailedAttempt) => void) | undefined;
  /**
   * Called when a call asks for the client's first connection, or for one to the only endpoint that it may use.
   * The result is called when the call has it, or gives up. @internal
   */
  readonly onConnecting?: ((endpoints: readonly string[]) => () => void) | undefined;
  /** Sends calls only to this cluster, whatever else answers at the endpoints. @internal */
  readonly clusterChoice?: ClusterChoice | undefined;
  /** Without `clusterChoice`: several endpoints may belong to different clusters, as for etcd's client. @internal */
  readonly usesAnyCluster?: boolean | undefined;
  /** A call does not wait once all its endpoints have refused a connection. @internal */
  readonly failsUnconnected?: boolean | undefined;
}

/** Options of {@link connect}. */
export interface ConnectOptions extends Omit<ClientOptions, "endpoints"> {
  /**
   * One or more of `host:port`, `http://host:port`, `https://host:port` and `unix://path`, as an array or separated by
   * commas. Default: 127.0.0.1:2379.
   */
  readonly endpoints?: string | readonly string[] | undefined;
}

/** Options that every call accepts. */
export interface CallOptions {
  /** Cancels the call, which then throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Timeout of the whole call, including retries and waiting for a connection. Absent: no limit. */
  readonly timeoutMs?: number | undefined;
  /** Once the call is sent, `timeoutMs` limits only the pauses between the bytes of its responses. @internal */
  readonly timesOutOnSilence?: boolean | undefined;
  /**
   * With `timesOutOnSilence`: the bytes of other responses count too, because this one may be queued behind them. They
   * are those of `endpoint`, or else of all endpoints, which may share a tunnel. @internal
   */
  readonly waitsBehindOthers?: boolean | undefined;
  /** For a download: how long its first response may take once the call is sent. Default: an hour. @internal */
  readonly startTimeoutMs?: number | undefined;
  /** The call does not wait for the start of a watch, because it is one. @internal */
  readonly startsWatch?: boolean | undefined;
  /** For a watch: a large response arrives in fragments, which the client cuts itself. @internal */
  readonly inFragments?: boolean | undefined;
  /** Use only this endpoint, whatever cluster it belongs to. */
  readonly endpoint?: string | undefined;
  /**
   * What to do if the contacted member has no leader. Absent: try the other endpoints; true: the same, but fail with
   * NoLeader instead of waiting for an election; false: wait on this member.
   */
  readonly requireLeader?: boolean | undefined;
  /** Authenticate this call with this token instead of the client's own. This token is not renewed. */
  readonly token?: string | undefined;
}

/** Lets several calls share one deadline: the returned function gives the options with the remaining `timeoutMs`. */
export function withDeadline(options: CallOptions): () => CallOptions {
  const { timeoutMs } = options;
  if (timeoutMs === undefined) return () => options;
  const deadlineMs = Date.now() + timeoutMs;
  return () => ({ ...options, timeoutMs: deadlineMs - Date.now() });
}
