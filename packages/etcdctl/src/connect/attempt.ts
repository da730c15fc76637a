// One attempt of the quick client to connect. It is never given up for its age, because its member may only be far away.
import { once } from "node:events";
import { type ClientHttp2Session, connect } from "node:http2";
import { CLIENT_WINDOW_BYTES, type ClientTls, dial, type Endpoint } from "@etcd-ts/client/net";

/** After this time, the next endpoint is tried too. Also the least silence after which an attempt counts as stalled. */
export const HEAD_START_MS = 500;

interface AttemptOptions {
  readonly tls: ClientTls | undefined;
  /** The round trip to the endpoint, if it has been measured. */
  readonly roundTripMs: number;
  /** How long TCP's handshake may take, if that is longer than the head start. */
  readonly handshakeMs: number;
  readonly onError: (error: Error) => void;
  /** Called when the attempt has failed, or its session takes no further call. */
  readonly onEnd: () => void;
}

/** Stands for `performance.now()`, whose first call loads nine modules of Node. */
export const monotonicMs = (): number => Number(process.hrtime.bigint()) / 1e6;

export class Attempt {
  readonly #abort = new AbortController();
  /** The longest of the steps so far: TCP, a proxy's tunnel, and TLS. Each takes about one round trip. */
  #stepMs: number;
  #progressAtMs = monotonicMs();
  /** 0 once TCP has connected. */
  #handshakeMs: number;
  #opening: ClientHttp2Session | undefined;
  readonly startMs = monotonicMs();
  /** Resolves once `session` or `hasFailed` is set. */
  readonly ended: Promise<void>;
  session: ClientHttp2Session | undefined;
  hasFailed = false;

  constructor(endpoint: Endpoint, options: AttemptOptions) {
    this.#stepMs = options.roundTripMs;
    this.#handshakeMs = options.handshakeMs;
    this.ended = this.#open(endpoint, options);
  }

  /** The time from which distance no longer explains the endpoint's silence. */
  get stallsAtMs(): number {
    return this.#progressAtMs + Math.max(HEAD_START_MS, 2 * this.#stepMs, this.#handshakeMs);
  }

  #noteStep(): void {
    const nowMs = monotonicMs();
    this.#stepMs = Math.max(this.#stepMs, nowMs - this.#progressAtMs);
    this.#progressAtMs = nowMs;
    this.#handshakeMs = 0;
  }

  async #open(endpoint: Endpoint, { tls, onError, onEnd }: AttemptOptions): Promise<void> {
    const { signal } = this.#abort;
    const fail = (error: unknown): void => {
      if (!signal.aborted) onError(error as Error);
      this.hasFailed = true;
      this.#opening?.destroy();
      onEnd();
    };
    try {
      const socket = await dial(endpoint, { tls, alpn: ["h2"], signal, onStep: () => this.#noteStep() });
      const session = connect(`${tls ? "https" : "http"}://${endpoint.authority}`, {
        createConnection: () => socket,
        settings: { enablePush: false, initialWindowSize: CLIENT_WINDOW_BYTES },
        // In megabytes. The default of 10 is less than the window.
        maxSessionMemory: 2 ** 12,
      });
      this.#opening = session;
      session.on("error", fail);
      for (const event of ["goaway", "close"]) session.on(event, onEnd);
      session.on("close", () => this.session ?? this.#abort.abort());
      // Only the settings frame proves that the server speaks HTTP/2.
      await once(session, "remoteSettings", { signal });
      session.setLocalWindowSize(CLIENT_WINDOW_BYTES);
      this.session = session;
    } catch (error) {
      fail(error);
    }
  }

  close(): void {
    // Deferred, because destroying a session is slow and the process usually exits first.
    if (this.session) setImmediate(() => this.session?.destroy());
    else this.#abort.abort();
  }
}
