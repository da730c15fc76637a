import { BAD_FEATURE, ExitError, flag, isTty, quote, shellCommand, toBytes } from "@etcd-ts/cli";
import { KV, Maintenance } from "@etcd-ts/client/wire";
import type { CommandContext, Connected } from "../../context.ts";
import { errorText } from "../../errors.ts";
import { INVALID_INPUT } from "../../exit.ts";
import { prefixRange } from "../../args/keys.ts";

const longNames = { s: "small", m: "medium", l: "large", xl: "xLarge" };
type Size = keyof typeof longNames;
const sizes = Object.keys(longNames) as Size[];

/**
 * A load: `limit` is puts per second for `perf` and total puts for `datascale`; `clients` is the number of concurrent
 * puts.
 */
export interface Load {
  readonly limit: number;
  readonly clients: number;
}

export type Loads = Readonly<Record<Size, Load>>;

/** Maximum number of workers that share a connection. */
const CLIENTS_PER_CONNECTION = 50;
const CLEAN_UP_TIMEOUT_MS = 30_000;

export const loadFlags = (prefix: string) => [
  flag.string("load", "size of the load: s(small), m(medium), l(large) or xl(xLarge)", {
    default: "s",
    values: sizes,
  }),
  flag.string("prefix", "prefix of the keys that the check writes", { default: prefix }),
  flag.bool("auto-compact", "compact the revisions of the check afterwards"),
  flag.bool("auto-defrag", "defragment the endpoints afterwards"),
];

/** Latencies and errors of a check's requests. */
export class Report {
  readonly #start: number;
  readonly #seconds: number[] = [];
  readonly errors = new Map<string, number>();

  constructor(startMs: number) {
    this.#start = startMs;
  }

  success(seconds: number): void {
    this.#seconds.push(seconds);
  }

  failure(text: string): void {
    this.errors.set(text, (this.errors.get(text) ?? 0) + 1);
  }

  summary(nowMs: number): { perSecond: number; slowest: number; deviation: number } {
    const all = this.#seconds;
    const slowest = all.reduce((max, seconds) => Math.max(max, seconds), 0);
    const mean = all.reduce((sum, seconds) => sum + seconds, 0) / all.length;
    const squares = all.reduce((sum, seconds) => sum + (seconds - mean) ** 2, 0);
    const deviation = all.length === 0 ? 0 : Math.sqrt(squares / all.length);
    return { perSecond: all.length / ((nowMs - this.#start) / 1000), slowest, deviation };
  }
}

/** The clients of a check, and the steps that `perf` and `datascale` share. */
export class LoadTest implements AsyncDisposable {
  readonly load: Load;
  readonly #context: CommandContext;
  readonly #prefix: Uint8Array;
  readonly #connections: Connected[] = [];

  /** @throws ExitError 4 for an unknown --load */
  constructor(context: CommandContext, loads: Loads) {
    const given = context.flags.string("load");
    const size = sizes.find((short) => given === short || given === longNames[short]);
    if (!size) throw new ExitError(BAD_FEATURE, `unknown load option ${given}`);
    this.load = loads[size];
    this.#context = context;
    this.#prefix = toBytes(context.flags.string("prefix"));
  }

  /** The first connection; available after `connect`. */
  get connected(): Connected {
    return this.#connections[0] as Connected;
  }

  /** Opens enough connections for the workers. */
  async connect(): Promise<void> {
    while (this.#connections.length * CLIENTS_PER_CONNECTION < this.load.clients) {
      this.#connections.push(await this.#context.connectFully());
    }
  }

  /** @param mark quote character for the command in the error text. @throws ExitError 3 if the prefix has keys */
  async requireNoKeys(mark: string): Promise<void> {
    const { kvs } = await this.connected.client.call(KV.methods.range, { ...prefixRange(this.#prefix), limit: 1 });
    if (kvs.length === 0) return;
    const prefix = this.#context.flags.string("prefix");
    const word = isTty(this.#context.io.err) ? shellCommand([prefix]) : prefix;
    const text = `prefix ${quote(prefix)} has keys. Delete with ${mark}etcdctl del --prefix ${word}${mark} first`;
    throw new ExitError(INVALID_INPUT, text);
  }

  /** Runs workers that put random keys until `mayPut` returns false. */
  async run(
    { keyBytes, valueBytes }: Record<"keyBytes" | "valueBytes", number>,
    mayPut: () => boolean | Promise<boolean>,
  ): Promise<Report> {
    const { io } = this.#context;
    const report = new Report(io.now());
    const value = new Uint8Array(valueBytes);
    const work = async (worker: number): Promise<void> => {
      const { client } = this.#connections[worker % this.#connections.length] as Connected;
      while (await mayPut()) {
        const key = randomKey(this.#prefix, keyBytes);
        const start = io.now();
        try {
          await client.call(KV.methods.put, { key, value });
          report.success((io.now() - start) / 1000);
        } catch (error) {
          report.failure(errorText(error));
        }
      }
    };
    await Promise.all(Array.from({ length: this.load.clients }, (_, worker) => work(worker)));
    return report;
  }

  /** Deletes the keys, then compacts and defragments if --auto-compact and --auto-defrag are set. */
  async cleanUp(): Promise<void> {
    const { flags, io } = this.#context;
    const { client } = this.connected;
    const timeoutMs = CLEAN_UP_TIMEOUT_MS;
    const { header } = await client.call(KV.methods.deleteRange, prefixRange(this.#prefix), { timeoutMs });
    if (flags.bool("auto-compact")) {
      const revision = header?.revision ?? 0;
      io.out.write(`Compacting with revision ${revision}\n`);
      await client.call(KV.methods.compact, { revision, physical: true }, { timeoutMs });
      io.out.write(`Compacted with revision ${revision}\n`);
    }
    if (flags.bool("auto-defrag")) {
      for (const endpoint of client.endpoints) {
        io.out.write(`Defragmenting ${quote(endpoint)}\n`);
        await client.call(Maintenance.methods.defragment, {}, { timeoutMs, endpoint });
        io.out.write(`Defragmented ${quote(endpoint)}\n`);
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const connected of this.#connections) await connected[Symbol.asyncDispose]();
  }
}

function randomKey(prefix: Uint8Array, bytes: number): Uint8Array {
  const key = Buffer.alloc(prefix.length + bytes);
  key.set(prefix);
  for (let i = 0; i < 10; i++) key[prefix.length + i] = Math.floor(Math.random() * 256);
  return key;
}

export function printErrors({ io }: CommandContext, { errors }: Report): void {
  if (errors.size > 0) io.out.write("FAIL: too many errors\n");
  for (const [text, count] of errors) io.out.write(`FAIL: ERROR(${text}) -> ${count}\n`);
}
