// An HTTP proxy on loopback, which leads to the pods through `kubectl port-forward`. A client names each member as it
// would inside Kubernetes, so TLS verifies the usual names.
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import type { Duplex } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import { badArgs, shellCommand, terminalText } from "@etcd-ts/cli";
import {
  CAUSE_HEADER,
  endpointKey,
  hostAndPort,
  parseEndpoint,
  type TcpAddress,
  useOwnProxy,
} from "@etcd-ts/client/net";
import { HostError } from "../hosts/steps.ts";
import { clientPortsOf, endpointOf, listensOnLocalhost, podsAt } from "./addresses.ts";
import { errorOf, type Kubectl } from "./kubectl.ts";
import { causeOf, type Pod, statusOf } from "./objects.ts";
import type { EtcdPod } from "./settings.ts";

/** A client that diagnoses an endpoint waits for one second, which can be too short for kubectl to tell that a pod is still down. */
const RECHECK_WAIT_MS = 700;

class PodDownError extends Error {}

interface Forward {
  readonly localPort: Promise<number>;
  readonly ending: AbortController;
}

export class Tunnel implements AsyncDisposable {
  readonly pods: readonly EtcdPod[];
  /** One for each pod that the user has named. */
  readonly endpoints: readonly string[];
  readonly #kubectl: Kubectl;
  readonly #server = createServer((_, response) => response.writeHead(405).end());
  /** By pod and port. kubectl exits when a connection fails, and the next connection starts it again. */
  readonly #forwards = new Map<string, Forward>();
  /** By pod: why it was down at the last look. */
  readonly #outages = new Map<string, PodDownError>();
  readonly #sockets = new Set<Duplex>();
  readonly #bypassed = new Set<string>();
  #proxyInUse: Disposable | undefined;

  private constructor(kubectl: Kubectl, pods: readonly EtcdPod[], named: readonly EtcdPod[]) {
    this.#kubectl = kubectl;
    this.pods = pods;
    this.endpoints = named.map((each) => endpointOf(each, pods));
    this.#server.on("connect", ({ url = "" }, client) => void this.#serve(url, client));
  }

  /**
   * Routes this process's connections to the members through a new tunnel, until it is disposed of.
   * @param names the pods whose ports are forwarded at once, because that can take longer than a client waits; default: all
   * @throws HostError if kubectl fails for each of those that runs
   */
  static async open(kubectl: Kubectl, pods: readonly EtcdPod[], names?: ReadonlySet<string>): Promise<Tunnel> {
    const named = pods.filter(({ pod }) => names?.has(pod.metadata.name) ?? true);
    const tunnel = new Tunnel(kubectl, pods, named);
    await once(tunnel.#server.listen(0, "127.0.0.1"), "listening");
    const started = await Promise.allSettled(
      named.map((each) => tunnel.#forwardTo(each, parseEndpoint(endpointOf(each, pods), false).port, each.pod)),
    );
    const errors = started.flatMap((result) => (result.status === "rejected" ? (result.reason as Error) : []));
    const failure = errors.length === named.length && errors.find((error) => !(error instanceof PodDownError));
    if (failure) {
      await tunnel[Symbol.asyncDispose]();
      throw new HostError(failure.message);
    }

    const advice = shellCommand(kubectl.wordsOf(["get", "pods"]));
    const proxy = { host: "127.0.0.1", port: (tunnel.#server.address() as AddressInfo).port, advice };
    tunnel.#proxyInUse = useOwnProxy((target) => (tunnel.#takes(target) ? proxy : undefined));
    return tunnel;
  }

  /** Takes any host with a client port: from this machine, an address that a member advertises may lead to another etcd. */
  #takes(target: TcpAddress): boolean {
    const isClientPort = this.pods.some((each) => clientPortsOf(each).includes(target.port));
    return isClientPort && !this.#bypassed.has(endpointKey(hostAndPort(target)));
  }

  /** Lets connections to an endpoint of another cluster go directly. @throws ExitError 128 if a pod has that address too */
  bypass(endpoint: string): void {
    const key = endpointKey(endpoint);
    if (this.endpoints.map(endpointKey).includes(key))
      throw badArgs(terminalText(`${endpoint} is also the address of a pod in --endpoints: use another name for it`));
    this.#bypassed.add(key);
  }

  /** The first words of a kubectl command for these pods. */
  get kubectlWords(): string[] {
    return this.#kubectl.wordsOf([]);
  }

  /** Returns `pod/NAME` if the URL leads to one pod. */
  podEndpointAt(url: string): string | undefined {
    const [first, second] = podsAt(parseEndpoint(url, false).host, this.pods);
    return first && !second ? `pod/${first.pod.metadata.name}` : undefined;
  }

  /** The name of a Service leads to the first of its pods that runs. */
  async #localPortOf(address: string): Promise<number> {
    const { host, port } = parseEndpoint(address, false);
    let failure: unknown = new Error(`${host} is not the name of a pod of this StatefulSet`);
    const isDown = ({ pod }: EtcdPod): number => Number(this.#outages.has(pod.metadata.name));
    for (const target of podsAt(host, this.pods).sort((a, b) => isDown(a) - isDown(b))) {
      const { name } = target.pod.metadata;
      // Any user of this machine can connect, and must not reach further ports with the operator's rights.
      if (!clientPortsOf(target).includes(port)) throw new Error(`${port} is not a client port of pod/${name}`);
      const outage = this.#outages.get(name);
      const stillDown = outage ? [delay(RECHECK_WAIT_MS).then(() => Promise.reject(outage))] : [];
      try {
        return await Promise.race([this.#forwardTo(target, port), ...stillDown]);
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  }

  /** Returns the local port. @param current the pod, if it has just been read */
  #forwardTo(target: EtcdPod, port: number, current?: Pod): Promise<number> {
    const key = `${target.pod.metadata.name}:${port}`;
    return this.#forwards.getOrInsertComputed(key, () => {
      const ending = new AbortController();
      const { promise, resolve, reject } = Promise.withResolvers<number>();
      this.#requireRunning(target, current, ending.signal)
        .then(() => this.#runPortForward(target, port, { signal: ending.signal, onListening: resolve }))
        .catch((error: unknown) => {
          if (!ending.signal.aborted) this.#forwards.delete(key);
          reject(error);
        });
      return { localPort: promise, ending };
    }).localPort;
  }

  async #requireRunning({ pod, container }: EtcdPod, current: Pod | undefined, signal: AbortSignal): Promise<void> {
    const { name } = pod.metadata;
    const status = statusOf(current ?? (await this.#kubectl.until(signal).pod(name)), container.name);
    this.#outages.delete(name);
    if (status?.state.running) return;

    const outage = new PodDownError(`etcd does not run in pod/${name} (${causeOf(status)})`);
    this.#outages.set(name, outage);
    throw outage;
  }

  /** @throws Error with the reason for which kubectl has ended */
  async #runPortForward(
    target: EtcdPod,
    port: number,
    { signal, onListening }: { readonly signal: AbortSignal; readonly onListening: (localPort: number) => void },
  ): Promise<never> {
    const onOutput = (stdout: string): void => {
      const [, localPort] = /127\.0\.0\.1:(\d+) ->/.exec(stdout) ?? [];
      if (localPort) onListening(Number(localPort));
    };
    const address = `pod/${target.pod.metadata.name}`;
    if (!listensOnLocalhost(target))
      throw new Error(
        `kubectl cannot forward to ${address}, because its --listen-client-urls has neither localhost nor 0.0.0.0`,
      );

    // Ctrl-C must not reach it: a command such as `lock` still needs the cluster to clean up.
    const options = { signal, onOutput, mayAsk: false };
    const result = await this.#kubectl.run(["port-forward", "--address=127.0.0.1", address, `:${port}`], options);
    throw new Error(`cannot forward a port of ${address}: ${errorOf(result)}`);
  }

  #track(socket: Duplex): void {
    this.#sockets.add(socket);
    socket.on("error", () => {}).once("close", () => this.#sockets.delete(socket));
  }

  async #serve(address: string, client: Duplex): Promise<void> {
    this.#track(client);
    try {
      const member = connect({ host: "127.0.0.1", port: await this.#localPortOf(address), noDelay: true });
      this.#track(member);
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
  endForwards(name: string): void {
    for (const [key, { ending }] of this.#forwards) {
      if (!key.startsWith(`${name}:`)) continue;
      ending.abort();
      this.#forwards.delete(key);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { pod } of this.pods) this.endForwards(pod.metadata.name);
    for (const socket of this.#sockets) socket.destroy();
    this.#server.close();
    this.#proxyInUse?.[Symbol.dispose]();
  }
}
