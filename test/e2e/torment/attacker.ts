/** A hostile client. It makes random choices from a seed, and owns the connections that it opens. */
import { once } from "node:events";
import http2 from "node:http2";
import net from "node:net";
import tls from "node:tls";
import { pause } from "../harness/load.ts";
import { Random } from "../harness/traffic.ts";

export interface Port {
  readonly role: "client" | "peer" | "metrics";
  readonly number: number;
  readonly isTls: boolean;
}

/** The attacked member, from a client's point of view. */
export interface Target {
  readonly ports: readonly Port[];
  /**
   * Token of a user with read and write permission for {@link HOSTILE_PREFIX} and read permission for {@link stored}.
   */
  readonly guestToken: string;
  readonly rootToken: string;
  /** Time within which the member must respond, even on a busy machine. */
  readonly responseTimeoutMs: number;
}

/** Prefix of the keys that attackers may write. */
export const HOSTILE_PREFIX = "hostile/";
export const HOSTILE_END = Buffer.from("hostile0");
/** {@link STORED_KEYS} keys that exist from the start and that attackers cannot delete. */
export const stored = { key: Buffer.from("stored/"), rangeEnd: Buffer.from("stored0") };
export const STORED_KEYS = 25_600;
/** The lease of these keys. Random requests never use this ID, so they cannot revoke it. */
export const STORED_LEASE = 7_654_321n;
/** A key with a value of 60 kB. */
export const BIG_KEY = `${stored.key}big`;

/**
 * A kind of attack. To add one, create a file in attacks/ and add a line to attacks/index.ts.
 *
 * Each case is determined by one seed. A case throws a {@link Finding} to report a violated guarantee; a network error
 * ends it without a finding. The testbed makes the checks that apply to all attacks: the process still runs, honest
 * clients are served, and resources are released.
 */
export interface Attack {
  readonly about: string;
  /** Number of cases per round. */
  readonly cases: number;
  /** Number of concurrent cases. */
  readonly parallel: number;
  /** The attack makes members apply large operations atomically, as in etcd, so that writes of others must wait. */
  readonly delaysWrites?: boolean;
  run(attacker: Attacker): Promise<unknown>;
}

/** A guarantee that the member violated. */
export class Finding extends Error {
  /** Seed of the case that threw it; undefined if it was found after a whole round. */
  seed: number | undefined;
}

interface Connection {
  destroy(): unknown;
}

export class Attacker implements Disposable {
  readonly seed: number;
  readonly random: Random;
  readonly target: Target;
  readonly #connections = new Set<Connection>();

  constructor(target: Target, seed: number) {
    this.target = target;
    this.seed = seed;
    this.random = new Random(seed);
  }

  port(...roles: readonly Port["role"][]): Port {
    return this.random.pick(this.target.ports.filter(({ role }) => roles.length === 0 || roles.includes(role)));
  }

  /** Opens a TCP connection; later errors only close it. */
  async dial(port: Port): Promise<net.Socket> {
    const socket = net.connect(port.number, "127.0.0.1");
    this.#connections.add(socket);
    await once(socket, "connect");
    socket.on("error", () => {});
    return socket;
  }

  /** Like {@link dial}, with a TLS handshake if the port uses TLS. */
  async open(port: Port, protocol: "http/1.1" | "h2" = "http/1.1"): Promise<net.Socket> {
    const socket = await this.dial(port);
    if (!port.isTls) return socket;
    const secure = tls.connect({ socket, rejectUnauthorized: false, ALPNProtocols: [protocol] });
    this.#connections.add(secure);
    await once(secure, "secureConnect");
    secure.on("error", () => {});
    return secure;
  }

  /** Opens a session with Node's HTTP/2 client and its defaults. */
  async session(port: Port): Promise<http2.ClientHttp2Session> {
    const socket = await this.open(port, "h2");
    const session = http2.connect(`http://127.0.0.1:${port.number}`, { createConnection: () => socket });
    session.on("error", () => {});
    this.#connections.add(session);
    return session;
  }

  /** Starts a gRPC call; the caller writes to it and ends it. Errors only close it. */
  call(session: http2.ClientHttp2Session, path: string, token: string | undefined): http2.ClientHttp2Stream {
    const stream = session.request({
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      te: "trailers",
      ...(token === undefined ? {} : { token }),
    });
    stream.on("error", () => {});
    return stream;
  }

  /** Waits for a random time of up to `boundMs`. */
  wait(boundMs: number): Promise<void> {
    return pause(this.random.below(boundMs));
  }

  [Symbol.dispose](): void {
    for (const connection of this.#connections) connection.destroy();
  }
}

/** Waits for the first bytes or the end of a connection; throws a {@link Finding} if neither happens in time. */
export async function answered(socket: net.Socket, responseTimeoutMs: number, what: string): Promise<void> {
  if (socket.destroyed || socket.readableEnded) return;
  await new Promise<void>((resolve, reject) => {
    const timer = setTimeout(
      () => reject(new Finding(`${what}: no answer in ${responseTimeoutMs / 1000} s`)),
      responseTimeoutMs,
    );
    const done = () => {
      clearTimeout(timer);
      resolve();
    };
    socket.once("data", done);
    socket.once("end", done);
    socket.once("close", done);
  });
}

/** Resolves when the stream has ended or the time limit has passed. Discards the received data. */
export async function endOf(stream: NodeJS.ReadableStream, limitMs: number): Promise<void> {
  stream.resume();
  const limit = new AbortController();
  const timer = setTimeout(() => limit.abort(), limitMs);
  await once(stream, "close", { signal: limit.signal }).catch(() => {});
  clearTimeout(timer);
}
