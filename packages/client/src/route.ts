/**
 * Makes grpc-js connect as the other programs do. It opens TCP connections itself, to the addresses that a resolver
 * gives it, and then hands each to its credentials; both are replaced here.
 */
import type { Socket } from "node:net";
import type { ChannelCredentials, ChannelOptions, experimental } from "@grpc/grpc-js";
import {
  clientTlsOf,
  establish,
  hostAndPort,
  machineNames,
  parseEndpoint,
  proxyOf,
  type TcpAddress,
  type TlsOptions,
} from "./net/index.ts";

type Grpc = typeof import("@grpc/grpc-js");

const SCHEME = "etcd-ts";
const ROUTE_OPTION = "etcd-ts.route";
/** Interval of look-ups while there is no connection. An attempt to reach an old address may hang for minutes. */
const LOOKUP_INTERVAL_MS = 1000;
/** Attempts to connect that a channel remembers. It makes one at a time for each address. */
const DIALS_MAX = 32;

/** What the channels to one endpoint pass on to the next. */
export interface RouteMemory {
  /** The result of the last look-up that has succeeded. */
  addresses: readonly string[];
  hasConnected?: boolean;
}

/** What the resolver and the credentials of one channel share. */
interface Route {
  /** The endpoint, or its proxy. */
  readonly firstHop: TcpAddress;
  readonly memory: RouteMemory;
  /** For the latest attempts to connect. Each has its own, because Node never removes a socket's listener from a signal. */
  readonly dials: AbortController[];
  isConnected: boolean;
}

/** grpc-js hands an address to `net.connect()` as its options, which is the only way to reach a socket that still connects. */
const abortableAddress = ({ dials }: Route, host: string, port: number): TcpAddress & { signal: AbortSignal } => ({
  host,
  port,
  get signal(): AbortSignal {
    const dial = new AbortController();
    if (dials.push(dial) > DIALS_MAX) dials.shift();
    return dial.signal;
  },
});

const resolverFor = (grpc: Grpc) =>
  class implements experimental.Resolver {
    readonly #route: Route;
    readonly #listener: experimental.ResolverListener;
    #timer: NodeJS.Timeout | undefined;
    /** Numbers of the latest look-up that was started and that was answered. A slow one delays no later one. */
    #started = 0;
    #answered = 0;
    /** The addresses that the channel has; empty after an error. */
    #reported: string | undefined;

    constructor(_target: experimental.GrpcUri, listener: experimental.ResolverListener, options: ChannelOptions) {
      this.#route = options[ROUTE_OPTION] as Route;
      this.#listener = listener;
    }

    static getDefaultAuthority = ({ path }: experimental.GrpcUri): string => path;

    /** Called for the first connection, and whenever one has failed or ended. */
    updateResolution(): void {
      this.#route.isConnected = false;
      if (this.#timer) return;
      this.#timer = setInterval(() => {
        if (this.#route.isConnected) this.#stop();
        else void this.#lookUp();
      }, LOOKUP_INTERVAL_MS).unref();
      void this.#lookUp();
    }

    async #lookUp(): Promise<void> {
      const { host, port } = this.#route.firstHop;
      const number = ++this.#started;
      const found = await machineNames.addressesOf(host).catch(() => []);
      if (number < this.#answered) return;
      this.#answered = number;
      // While a name cannot be resolved, its last addresses are the best guess.
      if (found.length > 0) this.#route.memory.addresses = found;
      const { addresses } = this.#route.memory;
      const text = addresses.toSorted().join();
      if (!this.#timer || text === this.#reported) return;
      this.#reported = text;
      const { statusOrFromError, statusOrFromValue } = grpc.experimental;
      const details = `Name resolution failed for target dns:${hostAndPort({ host, port })}`;
      const result =
        addresses.length === 0
          ? statusOrFromError<experimental.Endpoint[]>({ code: grpc.status.UNAVAILABLE, details })
          : statusOrFromValue(
              addresses.map((address) => ({ addresses: [abortableAddress(this.#route, address, port)] })),
            );
      this.#listener(result, {}, null, "");
    }

    #stop(): void {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }

    destroy(): void {
      this.#stop();
      this.#reported = undefined;
    }
  };

const registered = new WeakSet<Grpc>();

function credentialsFor(grpc: Grpc, isTls: boolean, connect: (socket: Socket) => Promise<Socket>): ChannelCredentials {
  class Credentials extends grpc.ChannelCredentials {
    override _isSecure = (): boolean => isTls;
    override _equals = (other: ChannelCredentials): boolean => other === this;
    override _createSecureConnector = (): experimental.SecureConnector => ({
      connect: async (socket) => ({ socket: await connect(socket), secure: isTls }),
      waitForReady: () => Promise.resolve(),
      getCallCredentials: () => grpc.CallCredentials.createEmpty(),
      destroy: () => {},
    });
  }
  return new Credentials();
}

/** Returns the arguments for a grpc client. Throws if the certificates or `HTTPS_PROXY` are unusable. */
export function routeTo(
  grpc: Grpc,
  text: string,
  tlsOptions: TlsOptions | undefined,
  onConnected?: (socket: Socket) => void,
  memory: RouteMemory = { addresses: [] },
): {
  readonly target: string;
  readonly credentials: ChannelCredentials;
  readonly options: ChannelOptions;
  /** Destroys the channel's TCP sockets, including those that still connect. */
  readonly destroySockets: () => void;
} {
  if (!registered.has(grpc)) grpc.experimental.registerResolver(SCHEME, resolverFor(grpc));
  registered.add(grpc);
  const endpoint = parseEndpoint(text, tlsOptions !== undefined);
  const tls = endpoint.isTls ? clientTlsOf(tlsOptions) : undefined;
  // Certificates that have worked may be in the middle of their renewal, which the attempts to connect wait out.
  if (!memory.hasConnected) tls?.current();
  const proxy = proxyOf(endpoint);
  const route: Route = { firstHop: proxy ?? endpoint, memory, dials: [], isConnected: false };
  const credentials = credentialsFor(grpc, endpoint.isTls, async (socket) => {
    const established = await establish(socket, endpoint, proxy, { tls, alpn: ["h2"] });
    route.isConnected = true;
    memory.hasConnected = true;
    onConnected?.(established);
    return established;
  });
  return {
    target: endpoint.path === undefined ? `${SCHEME}:${endpoint.authority}` : `unix:${endpoint.path}`,
    credentials,
    options: { [ROUTE_OPTION]: route, "grpc.default_authority": endpoint.authority, "grpc.enable_http_proxy": 0 },
    destroySockets: () => {
      for (const dial of route.dials.splice(0)) dial.abort();
    },
  };
}
