import { BAD_FEATURE, ExitError, type Flag, flag, quote, toBytes } from "@etcd-ts/cli";
import { type Init, KV, Maintenance, type PutRequest } from "@etcd-ts/client/wire";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { errorText } from "../../errors.ts";
import { INVALID_INPUT } from "../../exit.ts";
import { prefixRange } from "../../keys.ts";

const loads: Readonly<Record<string, "s" | "m" | "l" | "xl">> = {
  s: "s",
  small: "s",
  m: "m",
  medium: "m",
  l: "l",
  large: "l",
  xl: "xl",
  xLarge: "xl",
};

/**
 * A load: `limit` is puts per second for `perf` and total puts for `datascale`; `clients` is the number of concurrent
 * puts.
 */
export interface Load {
  readonly limit: number;
  readonly clients: number;
}

export type Loads = Readonly<Record<"s" | "m" | "l" | "xl", Load>>;

/** Maximum number of workers that share a connection. */
const CLIENTS_PER_CONNECTION = 50;
const CLEAN_UP_TIMEOUT_MS = 30_000;

export const loadFlags = (prefix: string): Flag[] => [
  flag.string("load", "size of the load: s(small), m(medium), l(large) or xl(xLarge)", {
    default: "s",
    values: ["s", "m", "l", "xl"],
  }),
  flag.string("prefix", "prefix of the keys that the check writes", { default: prefix }),
  flag.bool("auto-compact", "compact the revisions of the check afterwards"),
  flag.bool("auto-defrag", "defragment the endpoints afterwards"),
];

/** Latencies and errors of a check's requests. */
export class Report {
  readonly #start: number;
  readonly #seconds: number[] = [];
  readonly #errors = new Map<string, number>();

  constructor(startMs: number) {
    this.#start = startMs;
  }

  success(seconds: number): void {
    this.#seconds.push(seconds);
  }

  failure(text: string): void {
    this.#errors.set(text, (this.#errors.get(text) ?? 0) + 1);
  }

  get errors(): ReadonlyMap<string, number> {
    return this.#errors;
  }

  summary(nowMs: number): { perSecond: number; slowest: number; deviation: number } {
    const all = this.#seconds;
    let sum = 0;
    let slowest = 0;
    for (const seconds of all) {
      sum += seconds;
      slowest = Math.max(slowest, seconds);
    }
    const mean = sum / all.length;
    let squares = 0;
    for (const seconds of all) squares += (seconds - mean) ** 2;
    const elapsed = (nowMs - this.#start) / 1000;
    return {
      perSecond: all.length / elapsed,
      slowest,
      deviation: all.length === 0 ? 0 : Math.sqrt(squares / all.length),
    };
  }
}

export function load(context: CommandContext, table: Loads): Load {
  const given = context.flags.string("load");
  const model = Object.hasOwn(loads, given) ? loads[given] : undefined;
  if (!model) throw new ExitError(BAD_FEATURE, `unknown load option ${given}`);
  return table[model];
}

/** Opens enough connections for the workers. */
export async function openClients(context: CommandContext, clients: number) {
  const items = [await context.connectFully()];
  while (items.length * CLIENTS_PER_CONNECTION < clients) items.push(await context.connectFully());
  return {
    items,
    async [Symbol.asyncDispose]() {
      for (const item of items) await item[Symbol.asyncDispose]();
    },
  };
}

export const randomKey = (prefix: Uint8Array, bytes: number): Uint8Array => {
  const key = Buffer.alloc(prefix.length + bytes);
  key.set(prefix);
  for (let i = 0; i < 10; i++) key[prefix.length + i] = Math.floor(Math.random() * 256);
  return key;
};

/** Runs workers that put the requests of `take` until it returns undefined. */
export async function work(
  context: CommandContext,
  connected: readonly Connected<CtlClient>[],
  workers: number,
  report: Report,
  take: () => Promise<Init<PutRequest> | undefined>,
): Promise<void> {
  const one = async (client: CtlClient): Promise<void> => {
    for (let request = await take(); request !== undefined; request = await take()) {
      const start = context.io.now();
      try {
        await client.call(KV.methods.put, request);
        report.success((context.io.now() - start) / 1000);
      } catch (error) {
        report.failure(errorText(error));
      }
    }
  };
  await Promise.all(
    Array.from({ length: workers }, (_, i) => one((connected[i % connected.length] as Connected<CtlClient>).client)),
  );
}

export async function refuseKeys(client: CtlClient, prefix: string, mark: string): Promise<void> {
  const { kvs } = await client.call(KV.methods.range, { ...prefixRange(toBytes(prefix)), limit: 1 });
  if (kvs.length === 0) return;
  const text = `prefix ${quote(prefix)} has keys. Delete with ${mark}etcdctl del --prefix ${prefix}${mark} first`;
  throw new ExitError(INVALID_INPUT, text);
}

export async function cleanUp(context: CommandContext, client: CtlClient, prefix: string): Promise<void> {
  const { flags, io } = context;
  const timeoutMs = CLEAN_UP_TIMEOUT_MS;
  const { header } = await client.call(KV.methods.deleteRange, prefixRange(toBytes(prefix)), { timeoutMs });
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

export function printErrors({ io }: CommandContext, report: Report): boolean {
  if (report.errors.size === 0) return true;
  io.out.write("FAIL: too many errors\n");
  for (const [text, count] of report.errors) io.out.write(`FAIL: ERROR(${text}) -> ${count}\n`);
  return false;
}
