// An HTTP proxy on loopback, which leads to the pods through `kubectl port-forward`. A client names each member as it
// would inside Kubernetes, so TLS verifies the usual names.
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import type { Duplex } from "node:stream";
import { CAUSE_HEADER, isLoopback, parseEndpoint } from "@etcd-ts/client/net";
import { linesOf } from "../hosts/execute.ts";
import type { Kubectl } from "./kubectl.ts";
import { statusOf } from "./objects.ts";
import { type EtcdPod, hostOf } from "./settings.ts";

const hostsOf = ({ settings, pod }: EtcdPod): string[] => [
  ...["advertise-client-urls", "initial-advertise-peer-urls"].flatMap((name) => settings.list(name).map(hostOf)),
  pod.status.podIP ?? "",
];

/** Returns undefined for the name of a Service, which several pods advertise. */
function podAt(host: string, all: readonly EtcdPod[]): EtcdPod | undefined {
  const [first, second] = all.filter((each) => hostsOf(each).includes(host));
  return second ? undefined : first;
}

/** Returns a client URL that leads only to this pod, and also to its successor. */
export function endpointOf(own: EtcdPod, all: readonly EtcdPod[]): string {
  const urls = own.settings.list("advertise-client-urls");
  const isLasting = (host: string): boolean =>
    podAt(host, all) === own && host !== own.pod.status.podIP && !isLoopback(host);
  const advertised = urls.find((url) => isLasting(hostOf(url)));
  const client = URL.parse(urls[0] ?? "");
  const peer = URL.parse(own.settings.list("initial-advertise-peer-urls")[0] ?? "");
  return advertised ?? (client && peer ? `${client.protocol}//${peer.hostname}:${client.port}` : "");
}

interface Forward {
  readonly localPort: Promise<number>;
  readonly ending: AbortController;
}

export class Tunnel implements AsyncDisposable {
  readonly #kubectl: Kubectl;
  readonly #pods: readonly EtcdPod[];
  readonly #server = createServer((_, response) => response.writeHead(405).end());
  /** By pod and port. kubectl exits when a connection fails, and the next connection starts it again. */
  readonly #forwards = new Map<string, Forward>();
  readonly #sockets = new Set<Duplex>();

  constructor(kubectl: Kubectl, pods: readonly EtcdPod[]) {
    this.#kubectl = kubectl;
    this.#pods = pods;
    this.#server.on("connect", ({ url = "" }, client) => void this.#serve(url, client));
  }

  /** Returns the proxy's URL. Starts the forwards at once, because that can take longer than a client waits. */
  async listen(endpoints: readonly string[]): Promise<string> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    await Promise.allSettled(endpoints.map((endpoint) => this.#localPortOf(endpoint)));
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async #localPortOf(address: string): Promise<number> {
    const { host, port } = parseEndpoint(address, false);
    const target = podAt(host.toLowerCase(), this.#pods);
    if (!target) throw new Error(`${host} is not the name of one pod`);
    // Any user of this machine can connect, and must not reach further ports with the operator's rights.
    if (!target.settings.list("advertise-client-urls").some((url) => parseEndpoint(url, false).port === port))
      throw new Error(`${port} is no client port of pod/${target.pod.metadata.name}`);

    const key = `${target.pod.metadata.name}:${port}`;
    return this.#forwards.getOrInsertComputed(key, () => {
      const ending = new AbortController();
      const { promise, resolve, reject } = Promise.withResolvers<number>();
      void this.#forward(target, port, { signal: ending.signal, onListening: resolve }).catch((error: unknown) => {
        if (!ending.signal.aborted) this.#forwards.delete(key);
        reject(error);
      });
      return { localPort: promise, ending };
    }).localPort;
  }

  /** @throws Error with the reason for which the forward has ended */
  async #forward(
    { pod, container }: EtcdPod,
    port: number,
    { signal, onListening }: { readonly signal: AbortSignal; readonly onListening: (localPort: number) => void },
  ): Promise<never> {
    const { name } = pod.metadata;
    if (!statusOf(await this.#kubectl.pod(name), container.name)?.state.running)
      throw new Error(`etcd does not run in pod/${name}`);

    const onOutput = (stdout: string): void => {
      const [, localPort] = /127\.0\.0\.1:(\d+) ->/.exec(stdout) ?? [];
      if (localPort) onListening(Number(localPort));
    };
    const args = ["port-forward", "--address=127.0.0.1", `pod/${name}`, `:${port}`];
    const { stderr } = await this.#kubectl.run(args, { signal, onOutput });
    throw new Error(`kubectl port-forward has ended: ${linesOf(stderr).at(-1) ?? ""}`);
  }

  #own(socket: Duplex): void {
    this.#sockets.add(socket);
    socket.on("error", () => {}).once("close", () => this.#sockets.delete(socket));
  }

  async #serve(address: string, client: Duplex): Promise<void> {
    this.#own(client);
    try {
      const member = connect({ host: "127.0.0.1", port: await this.#localPortOf(address), noDelay: true });
      this.#own(member);
      await once(member, "connect");
      client.write("HTTP/1.1 200 OK\r\n\r\n");
      client.pipe(member).pipe(client);
      member.once("close", () => client.end());
      // A reset could end kubectl, and with it the other connections to that member.
      const drain = (): unknown => member.unpipe(client).end().resume();
      if (client.destroyed) drain();
      client.once("close", drain);
    } catch (error) {
      const cause = (error as Error).message.replace(/[^ -~]/g, " ");
      client.end(`HTTP/1.1 502 Bad Gateway\r\n${CAUSE_HEADER}: ${cause}\r\n\r\n`);
    }
  }

  /** Ends the forwards to a pod whose etcd has stopped. kubectl would notice that only at the next connection. */
  forget(name: string): void {
    for (const [key, { ending }] of this.#forwards) {
      if (!key.startsWith(`${name}:`)) continue;
      ending.abort();
      this.#forwards.delete(key);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { pod } of this.#pods) this.forget(pod.metadata.name);
    for (const socket of this.#sockets) socket.destroy();
    this.#server.close();
  }
}
