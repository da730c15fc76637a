/** Opens connections: looks up the name, goes through the proxy if there is one, and secures the result. */
import { once } from "node:events";
import net, { type Socket } from "node:net";
import type { ClientTls } from "./client-tls.ts";
import { machineNames } from "./dns.ts";
import type { Endpoint, TcpAddress } from "./endpoint.ts";
import { type HttpProxy, openTunnel, proxyFor } from "./proxy.ts";

export interface DialOptions {
  /** Undefined: plain text. */
  readonly tls?: ClientTls | undefined;
  readonly alpn?: string[] | undefined;
  readonly localAddress?: string | undefined;
  /** Ignores HTTPS_PROXY. */
  readonly isDirect?: boolean | undefined;
  /** Gives up an attempt; has no effect on a connection that has been returned. */
  readonly signal?: AbortSignal | undefined;
  /** Called after each step that the other side has answered: TCP, the proxy's tunnel, and TLS. @internal */
  readonly onStep?: (() => void) | undefined;
}

/** Only an endpoint of etcd has an `authority`. */
type Target = TcpAddress & Partial<Pick<Endpoint, "path" | "authority">>;

type ProxyChoice = (endpoint: TcpAddress) => HttpProxy | undefined;

let ownProxyFor: ProxyChoice | undefined;

/** Lets a proxy of this process take endpoints of etcd, whatever `HTTPS_PROXY` says, until the result is disposed of. */
export function useOwnProxy(choice: ProxyChoice): Disposable {
  ownProxyFor = choice;
  return {
    [Symbol.dispose]() {
      if (ownProxyFor === choice) ownProxyFor = undefined;
    },
  };
}

/** Returns the proxy for an endpoint; Unix sockets have none. */
export function proxyOf(target: Target, env?: NodeJS.ProcessEnv): HttpProxy | undefined {
  if (target.path !== undefined) return undefined;
  return (target.authority === undefined ? undefined : ownProxyFor?.(target)) ?? proxyFor(target, env);
}

/** Starts a connection without a proxy. With TLS, the socket sends nothing that is written to it to a refused server. */
export function connectDirectly({ host, port, path }: Target, { tls, alpn, localAddress }: DialOptions = {}): Socket {
  const where =
    path === undefined
      ? { host, port, lookup: machineNames.lookup, ...(localAddress && { localAddress }) }
      : { host, path };
  const socket = tls ? tls.connect({ ...where, ALPNProtocols: alpn }) : net.connect(where);
  // If all addresses of a name fail, Node's error has no message. Go reports the first failure.
  socket.prependListener("error", (error) => {
    const [first] = error instanceof AggregateError ? (error.errors as Error[]) : [];
    if (first) Object.assign(error, first, { message: first.message });
  });
  return socket.setNoDelay(true);
}

/** Waits for a step of an attempt. Destroys the socket if the step fails or the signal is aborted. */
async function step(socket: Socket, done: Promise<unknown>, { signal, onStep }: DialOptions): Promise<void> {
  const abort = () => socket.destroy(signal?.reason as Error);
  // An error that comes before the next owner listens must not end the process.
  socket.on("error", () => {});
  if (signal?.aborted) abort();
  signal?.addEventListener("abort", abort);
  try {
    await done;
    onStep?.();
  } catch (error) {
    socket.destroy();
    throw error;
  } finally {
    signal?.removeEventListener("abort", abort);
  }
}

/** Completes a connection whose TCP part is open, to `proxy` if that is set. */
export async function establish(
  socket: Socket,
  target: Target,
  proxy: HttpProxy | undefined,
  options: DialOptions,
): Promise<Socket> {
  const { tls, alpn } = options;
  try {
    if (proxy) await step(socket, openTunnel(socket, proxy, target), options);
    if (!tls) return socket;
    const secure = tls.connect({ socket, host: target.host, ALPNProtocols: alpn });
    await step(secure, once(secure, "secureConnect"), options);
    return secure;
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/** Returns an open connection; with `tls`, to a verified server. */
export async function dial(target: Target, options: DialOptions = {}): Promise<Socket> {
  const proxy = options.isDirect ? undefined : proxyOf(target);
  const socket = connectDirectly(proxy ?? target, { localAddress: options.localAddress });
  // The tunnel's error names the proxy, also if it cannot be reached.
  if (!proxy) await step(socket, once(socket, "connect"), options);
  return establish(socket, target, proxy, options);
}
