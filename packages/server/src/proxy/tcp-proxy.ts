/**
 * TCP proxy in front of the members of a cluster, used by `etcd gateway`. It does not inspect the traffic. A member
 * that cannot be dialled is marked inactive and dialled again at a fixed interval until that succeeds. Active ones are
 * selected as RFC 2782 defines for SRV records: by priority, then by weight, or round-robin if there are no weights.
 *
 * When either side ends its half of a connection, both sides are closed.
 */
import type net from "node:net";
import { connectDirectly } from "@etcd-ts/client/net";
import type { Clock } from "../lib/clock.ts";
import { dialErrorText } from "../lib/go-errors.ts";
import { goDuration } from "../lib/go-format.ts";
import type { LogFields, Logger } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";

/** Address of a member, with the preferences of its SRV record. */
export interface Target {
  readonly host: string;
  readonly port: number;
  /** Lower values are tried first. */
  readonly priority: number;
  /** 0 means no weight. */
  readonly weight: number;
}

/** etcd's default interval. */
const MONITOR_INTERVAL_DEFAULT_MS = 5 * 60 * 1000;
/** Idle time before TCP probes whether the other side still exists, as in Go. */
const KEEP_ALIVE_MS = 15_000;
const PRIORITY_MAX = 65_535;
/**
 * Dial errors caused by a local shortage. They must not mark a member as failed: after a burst of clients it would stay
 * unused for minutes.
 */
const LOCAL_RESOURCE_ERRORS: ReadonlySet<string> = new Set(["EMFILE", "ENFILE", "EADDRNOTAVAIL", "ENOBUFS", "ENOMEM"]);

interface Remote extends Target {
  /** `host:port` */
  readonly address: string;
  isActive: boolean;
}

export interface TcpProxyOptions {
  readonly targets: readonly Target[];
  /** Interval between attempts to dial a failed member; 0 selects etcd's default of five minutes. */
  readonly monitorIntervalMs: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

export class TcpProxy {
  readonly #options: TcpProxyOptions;
  readonly #intervalMs: number;
  readonly #remotes: readonly Remote[];
  /** Number of round-robin picks so far. */
  #picks = 0;
  readonly #sockets = new Set<net.Socket>();
  readonly #stop = new AbortController();

  constructor(options: TcpProxyOptions) {
    this.#options = options;
    this.#intervalMs = options.monitorIntervalMs > 0 ? options.monitorIntervalMs : MONITOR_INTERVAL_DEFAULT_MS;
    this.#remotes = options.targets.map((target) => ({
      ...target,
      address: `${target.host}:${target.port}`,
      isActive: true,
    }));
  }

  /** Forwards the connections of a listening server until {@link stop}. */
  serve(listener: net.Server): void {
    this.#options.logger.info("ready to proxy client requests", {
      endpoints: this.#remotes.map(({ address }) => address),
    });
    listener.on("connection", (socket: net.Socket) => void this.#forward(socket));
    void this.#monitor();
  }

  /** Closes all connections and ends all attempts to dial. The caller closes the listener. */
  stop(): void {
    this.#stop.abort();
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Returns the member for the next connection, or undefined if none is active. */
  pick(): Remote | undefined {
    const active = this.#remotes.filter(({ isActive }) => isActive);
    const best = active.reduce((least, { priority }) => Math.min(least, priority), PRIORITY_MAX);
    const preferred = active.filter(({ priority }) => priority === best);
    const weighted = preferred.filter(({ weight }) => weight > 0);
    const others = preferred.filter(({ weight }) => weight === 0);
    if (weighted.length > 0) {
      const { random } = this.#options;
      // If some members have a weight, those without one get about 1% of the connections.
      if (others.length > 0 && random.below(100) === 1) return others[this.#picks++ % others.length];
      let choice = random.below(weighted.reduce((sum, { weight }) => sum + weight, 0));
      for (const remote of weighted) {
        choice -= remote.weight;
        if (choice < 0) return remote;
      }
    }
    if (others.length === 0) return undefined;
    for (;;) {
      const remote = this.#remotes[this.#picks++ % this.#remotes.length] as Remote;
      if (others.includes(remote)) return remote;
    }
  }

  async #forward(incoming: net.Socket): Promise<void> {
    this.#track(incoming);
    let outgoing: net.Socket | undefined;
    while (!outgoing && !incoming.destroyed && !this.#stop.signal.aborted) {
      const remote = this.pick();
      if (!remote) break;
      try {
        outgoing = await this.#dial(remote);
      } catch (error) {
        if (LOCAL_RESOURCE_ERRORS.has((error as NodeJS.ErrnoException).code ?? "")) break;
        remote.isActive = false;
        this.#options.logger.warn("deactivated endpoint", this.#failureFields(remote, error));
      }
    }
    if (!outgoing || incoming.destroyed) {
      incoming.destroy();
      outgoing?.destroy();
      return;
    }
    join(incoming, outgoing);
    join(outgoing, incoming);
  }

  #track(socket: net.Socket): void {
    this.#sockets.add(socket);
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    socket.on("error", () => {});
    socket.once("close", () => this.#sockets.delete(socket));
  }

  #dial({ host, port }: Remote): Promise<net.Socket> {
    return new Promise((resolve, reject) => {
      const socket = Object.assign(connectDirectly({ host: host || "localhost", port }), { allowHalfOpen: true });
      this.#track(socket);
      socket.once("error", reject);
      // stop() closed the socket before it was connected.
      socket.once("close", () => reject(new Error("closed")));
      socket.once("connect", () => resolve(socket));
    });
  }

  async #monitor(): Promise<void> {
    const { clock } = this.#options;
    for await (const _tick of clock.every(this.#intervalMs, this.#stop.signal)) {
      await Promise.all(this.#remotes.filter(({ isActive }) => !isActive).map((remote) => this.#tryReactivate(remote)));
    }
  }

  async #tryReactivate(remote: Remote): Promise<void> {
    const { logger } = this.#options;
    try {
      (await this.#dial(remote)).destroy();
      remote.isActive = true;
      logger.info("activated", { address: remote.address });
    } catch (error) {
      if (this.#stop.signal.aborted) return;
      logger.warn(
        "failed to activate endpoint (stay inactive for another interval)",
        this.#failureFields(remote, error),
      );
    }
  }

  #failureFields({ address }: Remote, error: unknown): LogFields {
    return { address, interval: goDuration(this.#intervalMs), error: dialErrorText(error) };
  }
}

/** Copies data from one socket to the other with backpressure. When `from` ends, both are closed. */
function join(from: net.Socket, to: net.Socket): void {
  from.pipe(to, { end: false });
  const close = () => {
    to.destroySoon();
    from.destroySoon();
  };
  // A client that sends nothing, such as a health check, may have ended while the member was dialled.
  if (from.readableEnded) close();
  else from.once("end", close);
  from.once("close", () => to.destroySoon());
}
