/**
 * Simulates the network between members with TCP proxies. Each member advertises its proxy's port, so all traffic
 * between members passes through here, and each direction of each pair can be cut or delayed.
 *
 * ```
 *   a --dials--> proxy of b --> b        a's requests go a -> b, b's answers (and b's streams to a!) go b -> a
 *   b --dials--> proxy of a --> a
 * ```
 *
 * The first request's `X-Server-From` header identifies the member that dialled. Connections without it (probes,
 * requests of a joining member) have no sender, and are blocked only if a member is isolated.
 */
import { once } from "node:events";
import net from "node:net";

/**
 * - `hold`: bytes are held back, like lost packets that are retransmitted until the link works again;
 * - `reset`: connections are closed and new ones refused.
 */
export type CutKind = "hold" | "reset";

interface Link {
  cut: CutKind | undefined;
  delayMs: number;
}

/** Bytes per direction that are buffered here; beyond that, the sender's buffers fill up. */
const HELD_BYTES_MAX = 256 * 1024;
const HEAD_BYTES_MAX = 64 * 1024;

/** One direction of one connection. */
class Flow {
  readonly #source: net.Socket;
  readonly #sink: net.Socket;
  readonly #link: () => Link;
  readonly #waiting: { readonly bytes: Buffer; readonly dueMs: number }[] = [];
  #held = 0;
  #timer: NodeJS.Timeout | undefined;
  #isEnded = false;

  constructor(source: net.Socket, sink: net.Socket, link: () => Link) {
    this.#source = source;
    this.#sink = sink;
    this.#link = link;
    sink.on("drain", () => this.pump());
    source.on("end", () => {
      this.#isEnded = true;
      this.pump();
    });
  }

  push(bytes: Buffer): void {
    this.#waiting.push({ bytes, dueMs: Date.now() + this.#link().delayMs });
    this.#held += bytes.length;
    if (this.#held >= HELD_BYTES_MAX) this.#source.pause();
    this.pump();
  }

  pump(): void {
    if (this.#sink.destroyed || this.#link().cut) return;
    for (let next = this.#waiting[0]; next; next = this.#waiting[0]) {
      const leftMs = next.dueMs - Date.now();
      if (leftMs > 0) {
        clearTimeout(this.#timer);
        this.#timer = setTimeout(() => this.pump(), leftMs);
        return;
      }
      this.#waiting.shift();
      this.#held -= next.bytes.length;
      if (!this.#sink.write(next.bytes)) return;
    }
    if (this.#isEnded) this.#sink.end();
    else if (this.#source.isPaused()) this.#source.resume();
  }

  /** Returns whether queued bytes can still be delivered. */
  get isDelivering(): boolean {
    return this.#waiting.length > 0 && !this.#sink.destroyed && !this.#link().cut;
  }

  close(): void {
    clearTimeout(this.#timer);
  }
}

interface Connection {
  readonly from: string | undefined;
  readonly to: string;
  readonly flows: readonly Flow[];
  destroy(): void;
}

export class Network {
  readonly #links = new Map<string, Link>();
  /** Names of the members, by ID in hexadecimal. */
  readonly #names = new Map<string, string>();
  readonly #connections = new Set<Connection>();
  readonly #servers: net.Server[] = [];

  /** Registers a member's ID, so that its links can be identified. */
  name(memberId: bigint, name: string): void {
    this.#names.set(memberId.toString(16), name);
  }

  /** Starts the proxy of member `to` on `port`; the member itself listens on `target`. */
  async listen(to: string, port: number, target: number): Promise<void> {
    const server = net.createServer((client) => this.#accept(client, to, target));
    server.listen(port, "127.0.0.1");
    await once(server, "listening");
    this.#servers.push(server);
  }

  #link(from: string | undefined, to: string | undefined): Link {
    const key = `${from ?? "?"}>${to ?? "?"}`;
    let link = this.#links.get(key);
    if (!link) {
      link = { cut: undefined, delayMs: 0 };
      this.#links.set(key, link);
    }
    return link;
  }

  #accept(client: net.Socket, to: string, target: number): void {
    const server = net.connect(target, "127.0.0.1");
    const toServer = new Flow(client, server, () => this.#link(connection.from, to));
    const toClient = new Flow(server, client, () => this.#link(to, connection.from));
    let sender: string | undefined;
    const names = this.#names;
    const connection: Connection = {
      // Members connect before their names are registered.
      get from() {
        return sender === undefined ? undefined : names.get(sender);
      },
      to,
      flows: [toServer, toClient],
      destroy: () => {
        client.destroy();
        server.destroy();
      },
    };
    this.#connections.add(connection);
    let head: Buffer | undefined = Buffer.alloc(0);
    client.on("data", (bytes: Buffer) => {
      if (head === undefined) {
        toServer.push(bytes);
        return;
      }
      head = Buffer.concat([head, bytes]);
      if (head.indexOf("\r\n\r\n") < 0 && head.length < HEAD_BYTES_MAX) return;
      sender = /\r\nx-server-from: *([0-9a-f]+)/i.exec(head.toString("latin1"))?.[1];
      const first = head;
      head = undefined;
      if (this.#isReset(connection)) connection.destroy();
      else toServer.push(first);
    });
    server.on("data", (bytes: Buffer) => toClient.push(bytes));
    const end = () => {
      connection.destroy();
      for (const flow of connection.flows) flow.close();
      this.#connections.delete(connection);
    };
    for (const socket of [client, server]) {
      socket.setNoDelay(true);
      socket.on("error", end);
      // Delayed bytes must still be delivered after their sender has closed the connection.
      socket.on("close", () => {
        if (!toServer.isDelivering && !toClient.isDelivering) end();
      });
    }
  }

  #isReset({ from, to }: Connection): boolean {
    return this.#link(from, to).cut === "reset" || this.#link(to, from).cut === "reset";
  }

  #changed(): void {
    for (const connection of [...this.#connections]) {
      if (this.#isReset(connection)) connection.destroy();
      else for (const flow of connection.flows) flow.pump();
    }
  }

  /** Blocks traffic from `from` to `to`; the other direction is not affected. Undefined: requests without a sender. */
  cut(from: string | undefined, to: string, kind: CutKind): void {
    this.#link(from, to).cut = kind;
    this.#changed();
  }

  /** Blocks all traffic from and to this member, whoever the sender is. */
  isolate(name: string, others: readonly string[], kind: CutKind): void {
    for (const other of [...others.filter((one) => one !== name), undefined]) {
      this.#link(name, other).cut = kind;
      this.#link(other, name).cut = kind;
    }
    this.#changed();
  }

  /** Delays traffic from `from` to `to` by this time. */
  delay(from: string, to: string | undefined, delayMs: number): void {
    this.#link(from, to).delayMs = delayMs;
  }

  /** Removes all cuts and delays. */
  heal(): void {
    this.#links.clear();
    this.#changed();
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const connection of [...this.#connections]) connection.destroy();
  }
}
