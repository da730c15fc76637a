// The environment of a command: its flags, process I/O, and functions that open a client or printer once the arguments
// have been checked.
import { Command, type Flag, type Flags, type Io } from "@etcd-ts/cli";
import type { Client, TlsOptions } from "@etcd-ts/client";
import type { ClusterChoice } from "@etcd-ts/client/internal";
import type { KubeScope } from "./connect/pod-endpoints.ts";
import type { ActiveContext } from "./contexts/apply.ts";
import type { GlobalFlag } from "./global-flags.ts";
import type { Network } from "./hosts/network.ts";
import type { Tunnel } from "./pods/tunnel.ts";
import type { Printer } from "./print/printer.ts";

/** The part of a client that unary commands use. */
export type CallClient = Pick<Client, "call" | "endpoints"> & AsyncDisposable;

/** The part of a client that streaming commands use. */
export type CtlClient = CallClient &
  Pick<Client, "serverStream" | "duplex" | "kv" | "setEndpoints" | "lease" | "isStaleLogin" | "renewLogin">;

export interface Connected<C extends CallClient = CallClient> extends AsyncDisposable {
  readonly client: C;
  readonly printer: Printer;
  /** --command-timeout in milliseconds. */
  readonly timeoutMs: number;
  readonly tls: TlsOptions | undefined;
  /** Says why none of these endpoints answers, unless the result is called within some seconds. */
  readonly beginWait?: (endpoints: readonly string[]) => () => void;
  /** Set if the client keeps to one cluster. */
  readonly clusterChoice?: ClusterChoice | undefined;
}

export interface ConnectOptions {
  /** Returns whether data has arrived. The command then does not say that it waits for an endpoint. */
  readonly hasAnswered?: () => boolean;
  /** Logger name in the client's log lines. */
  readonly logger?: string;
  /** Replaces the endpoints given by flags. */
  readonly endpoints?: readonly string[];
  /** Failed attempts are expected and not logged. */
  readonly isProbe?: boolean;
  /** The command can do without the cluster, so a call fails at once if no endpoint takes a connection. */
  readonly isOptional?: boolean;
  /** Skips authentication, which needs a write and so fails without a leader. */
  readonly isAnonymous?: boolean;
  /** The client changes nothing, whatever its command does, so that any context permits it. */
  readonly isReading?: boolean;
  /**
   * What to do if other clusters answer at the endpoints. "one": all such clients of the command keep to the cluster that
   * most endpoints belong to. "followed": the same, but they move on to a restored cluster. "any": each call goes to
   * whichever answers. Default: "any" for the commands that etcd has too, and otherwise "one".
   */
  readonly cluster?: "one" | "followed" | "any";
  /** The job may add endpoints later, so it chooses a cluster even if it has only one. */
  readonly mayAddEndpoints?: boolean;
  /** For a check or a backup, whose success must not rest on an empty etcd that answers alone among several endpoints. */
  readonly refusesEmpty?: boolean;
  /** Also refuses a cluster with data, if it has too few members to account for most endpoints. */
  readonly needsMajority?: boolean;
  /** Reports an endpoint that is left out. Default: a line on standard error. */
  readonly warn?: (text: string) => void;
}

export interface CommandContext {
  readonly command: Command<CommandContext>;
  readonly flags: Flags;
  readonly io: Io;
  /** Takes the place of SSH, in tests. */
  readonly network?: Network | undefined;
  /** Opens a client for unary calls, configured by the global flags and the environment. @throws ExitError */
  connect(options?: ConnectOptions): Promise<Connected>;
  /** Opens a client that also supports streams; its code takes longer to load. */
  connectFully(options?: ConnectOptions): Promise<Connected<CtlClient>>;
  /** Opens a client of another cluster, configured by the flags that start with `dest-`. */
  connectToDestination(endpoint: string): Promise<CtlClient>;
  /** Endpoints given by flags, the environment or DNS. For pods, these are their client URLs. */
  endpoints(): Promise<readonly string[]>;
  /** Returns where the pods are that the endpoints name; undefined for other endpoints. @throws ExitError */
  kubeScope(): KubeScope | undefined;
  /** Opens the tunnel to those pods, once; undefined for other endpoints. @throws ExitError */
  tunnel(): Promise<Tunnel | undefined>;
  /** Returns what --endpoints takes for a member's client URL: `pod/NAME` if the tunnel leads there, or else the URL. */
  endpointFor(url: string): string;
  /** Applies the environment to the flags; `connect` and `endpoints` do this automatically. */
  prepare(): void;
  /** Returns the saved context in use, and applies it to the flags. @throws ExitError */
  savedContext(): ActiveContext | undefined;
  /** `connect` does this for commands that change the cluster. @throws ExitError if the saved context forbids it */
  permitChange(): Promise<void>;
  /** @throws ExitError for an unknown output format */
  printer(): Promise<Printer>;
}

/** Per-request timeout of bulk commands. It is long, so that a short delay does not abort the command halfway. */
export const BULK_TIMEOUT_MS = 60_000;

/** Like `connect`, for commands that make many requests; --command-timeout applies to each. */
export async function connectForBulk(context: CommandContext, options: ConnectOptions = {}): Promise<Connected> {
  // Failed attempts are not logged: these commands expect some, such as when they find the server's limits.
  const connected = await context.connect({ ...options, isProbe: true });
  return context.flags.changed("command-timeout") ? connected : { ...connected, timeoutMs: BULK_TIMEOUT_MS };
}

/**
 * @template Inherited the flags of the command's group
 * @param synopsis the part of the usage line after the name, without `[flags]`
 */
export const command = <Inherited extends Flag = never>(
  name: string,
  synopsis = "",
): Command<CommandContext, GlobalFlag | Inherited> => new Command(name, `${synopsis} [flags]`.trimStart());
