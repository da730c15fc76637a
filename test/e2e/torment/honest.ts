/**
 * Well-behaved clients that use the same member as the hostile ones: they write and read back, watch, keep a lease
 * alive and authenticate. Any failure is a problem, because these clients retry only after {@link OLD_AUTH_REVISION}.
 */
import type http2 from "node:http2";
import { isDeepStrictEqual } from "node:util";
import {
  AuthenticateRequest,
  AuthenticateResponse,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  WatchRequest,
  WatchResponse,
} from "@etcd-ts/client/wire";
import { pause } from "../harness/load.ts";
import { until } from "../harness/processes.ts";
import { call, connect, framed, unframed } from "../harness/raw-grpc.ts";

export const HONEST_PREFIX = "honest/";
const WRITTEN_PREFIX = `${HONEST_PREFIX}written/`;
const KEYS = 50;
const WRITERS = 2;
const WRITE_PAUSE_MS = 5;
const LEASE_SECONDS = 30;
const KEEP_ALIVE_INTERVAL_MS = 1_000;
const LOGIN_INTERVAL_MS = 2_000;
/** Clients of etcd retry after this error: users or roles changed during the call. */
const OLD_AUTH_REVISION = "etcdserver: revision of auth store is old";

interface Write {
  readonly revision: number;
  readonly key: string;
  readonly value: string;
}

export interface HonestOptions {
  readonly url: string;
  readonly password: string;
  /** Time limit of each response. */
  readonly responseTimeoutMs: number;
}

export class HonestClients implements Disposable {
  /** Problems in the order in which they occurred. */
  readonly problems: string[] = [];
  /** Latencies since the caller last reset this array, alternating between a put and the get after it. */
  latenciesMs: number[] = [];
  readonly #options: HonestOptions;
  readonly #session: http2.ClientHttp2Session;
  #token = "";
  /** While true, the writers pause; the watch, logins and lease keep-alives continue. */
  isPaused = false;
  #isStopping = false;
  #isClosed = false;
  #writers: readonly Promise<void>[] = [];
  #written = 0;
  readonly #writes: Write[] = [];
  readonly #watched: Write[] = [];

  private constructor(options: HonestOptions, session: http2.ClientHttp2Session) {
    this.#options = options;
    this.#session = session;
  }

  static async start(options: HonestOptions): Promise<HonestClients> {
    const honest = new HonestClients(options, await connect(options.url));
    await honest.#begin();
    return honest;
  }

  async #begin(): Promise<void> {
    this.#session.on("goaway", (code, _last, data) => this.#addProblem("connection", `GOAWAY ${code} ${data ?? ""}`));
    this.#session.on("close", () => this.#addProblem("connection", "closed by the member"));
    await this.#login();
    await this.#watch();
    await this.#keepLease();
    this.#writers = Array.from({ length: WRITERS }, () =>
      this.#repeat("put and get", WRITE_PAUSE_MS, async () => {
        if (!this.isPaused) await this.writeAndRead();
      }),
    );
    void this.#repeat("login", LOGIN_INTERVAL_MS, () => this.#login());
  }

  #addProblem(what: string, why: unknown): void {
    if (!this.#isClosed) this.problems.push(`${what}: ${why instanceof Error ? why.message : why}`);
  }

  async #repeat(what: string, pauseMs: number, run: () => Promise<void>): Promise<void> {
    try {
      for (; !this.#isStopping; await pause(pauseMs)) await run();
    } catch (error) {
      this.#addProblem(what, error);
    }
  }

  /** Returns the response message. Throws after an error or a timeout. */
  async #call(path: string, request: Uint8Array): Promise<Buffer> {
    const { responseTimeoutMs } = this.#options;
    for (;;) {
      let timer: NodeJS.Timeout | undefined;
      const timeout = new Promise<never>((_, reject) => {
        timer = setTimeout(() => reject(new Error(`no answer in ${responseTimeoutMs / 1000} s`)), responseTimeoutMs);
      });
      const answer = await Promise.race([call(this.#session, path, request, { token: this.#token }), timeout]);
      clearTimeout(timer);
      if (answer.message === OLD_AUTH_REVISION) continue;
      if (answer.status !== 0) throw new Error(`${path}: status ${answer.status} ${answer.message}`);
      return answer.messages[0] ?? Buffer.alloc(0);
    }
  }

  /** Writes a unique value and reads it back. */
  async writeAndRead(): Promise<void> {
    const n = this.#written++;
    const key = `${WRITTEN_PREFIX}${n % KEYS}`;
    const value = `${n}`;
    // Subtract the time in which this process was busy: CPU time used by the attackers here is not the member's fault.
    const before = performance.eventLoopUtilization();
    const put = await this.#call(
      "/etcdserverpb.KV/Put",
      PutRequest.encode({ key: Buffer.from(key), value: Buffer.from(value) }),
    );
    const putMs = performance.eventLoopUtilization(before).idle;
    const revision = PutResponse.decode(put).header?.revision ?? 0;
    this.#writes.push({ revision, key, value });
    const got = RangeResponse.decode(
      await this.#call("/etcdserverpb.KV/Range", RangeRequest.encode({ key: Buffer.from(key) })),
    );
    this.latenciesMs.push(putMs, performance.eventLoopUtilization(before).idle - putMs);
    const found = got.kvs[0];
    if (!found || found.modRevision < revision) {
      throw new Error(`${key} has revision ${found?.modRevision} after a put with revision ${revision}`);
    }
    if (found.modRevision === revision && Buffer.from(found.value).toString() !== value) {
      throw new Error(`${key} reads ${Buffer.from(found.value)} after a put of ${value}`);
    }
  }

  async #login(): Promise<void> {
    const request = AuthenticateRequest.encode({ name: "honest", password: this.#options.password });
    this.#token = AuthenticateResponse.decode(await this.#call("/etcdserverpb.Auth/Authenticate", request)).token;
  }

  /** Opens a stream that must not end. */
  #stream(path: string, onMessage: (message: Buffer) => void): http2.ClientHttp2Stream {
    const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers" };
    const stream = this.#session.request({ ...headers, token: this.#token });
    let rest = Buffer.alloc(0);
    stream.on("data", (piece: Buffer) => {
      rest = Buffer.concat([rest, piece]);
      for (const message of unframed(rest)) {
        rest = rest.subarray(message.length + 5);
        onMessage(message);
      }
    });
    stream.on("error", (error) => this.#addProblem(path, error));
    stream.on("close", () => this.#addProblem(path, "the stream ended"));
    return stream;
  }

  async #watch(): Promise<void> {
    let isCreated = false;
    const stream = this.#stream("/etcdserverpb.Watch/Watch", (message) => {
      const { created, events } = WatchResponse.decode(message);
      isCreated ||= created;
      for (const { kv } of events) {
        if (!kv) continue;
        const [key, value] = [Buffer.from(kv.key).toString(), Buffer.from(kv.value).toString()];
        this.#watched.push({ revision: kv.modRevision, key, value });
      }
    });
    const range = { key: Buffer.from(WRITTEN_PREFIX), rangeEnd: Buffer.from(`${WRITTEN_PREFIX}~`) };
    stream.write(framed(WatchRequest.encode({ requestUnion: { kind: "createRequest", value: range } })));
    await until("the honest watch is created", () => isCreated, this.#options.responseTimeoutMs);
  }

  async #keepLease(): Promise<void> {
    const granted = await this.#call(
      "/etcdserverpb.Lease/LeaseGrant",
      LeaseGrantRequest.encode({ ttl: LEASE_SECONDS }),
    );
    const { id } = LeaseGrantResponse.decode(granted);
    const stream = this.#stream("/etcdserverpb.Lease/LeaseKeepAlive", (message) => {
      if (LeaseKeepAliveResponse.decode(message).ttl <= 0) this.#addProblem("lease", "expired while it was kept alive");
    });
    void this.#repeat("lease", KEEP_ALIVE_INTERVAL_MS, async () => {
      stream.write(framed(LeaseKeepAliveRequest.encode({ id })));
    });
  }

  /** Stops the clients, compares the watcher's events with the acknowledged writes, and returns all problems. */
  async finish(): Promise<readonly string[]> {
    const isComplete = () => this.#watched.length >= this.#writes.length;
    this.#isStopping = true;
    await Promise.all(this.#writers);
    if (this.problems.length === 0) {
      await until("the honest watcher has seen all writes", isComplete, this.#options.responseTimeoutMs).catch(
        (error) => this.#addProblem("watch", error),
      );
      const expected = this.#writes.sort((a, b) => a.revision - b.revision);
      const wrong = expected.findIndex((write, i) => !isDeepStrictEqual(write, this.#watched[i]));
      if (wrong >= 0) {
        const [wanted, seen] = [expected[wrong], this.#watched[wrong]].map((write) => JSON.stringify(write));
        this.#addProblem("watch", `event ${wrong} is ${seen}, expected ${wanted}`);
      }
    }
    this[Symbol.dispose]();
    return this.problems;
  }

  [Symbol.dispose](): void {
    this.#isStopping = true;
    this.#isClosed = true;
    this.#session.destroy();
  }
}
