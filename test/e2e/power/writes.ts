/** Records when each write was sent and acknowledged, to check the data found after a power cut. */
import { type Client, toText } from "@etcd-ts/client";
import type { KeyValue } from "@etcd-ts/client/wire";
import type { Random } from "../harness/traffic.ts";

export interface Write {
  readonly key: string;
  /** Unique start of the value; undefined for a deletion. */
  readonly label: string | undefined;
  readonly valueBytes: number;
  readonly sentNs: number;
  /** Undefined if the write failed; it may have been executed or not. */
  answeredNs?: number;
  revision?: number;
}

export const valueText = ({ label, valueBytes }: Write) => label?.padEnd(valueBytes, "v");

/** Returns CLOCK_MONOTONIC in nanoseconds, as in the log of the disk. */
export const nowNs = (): number => Number(process.hrtime.bigint());

const KEYS_PER_WRITER = 200;
const VALUE_BYTES = [10, 100, 1_000, 1_000, 5_000, 30_000] as const;
const TIMEOUT_MS = 5_000;

export interface WriterOptions {
  readonly client: Client;
  /** Prefix of this writer's keys, which no other writer uses. */
  readonly name: string;
  readonly random: Random;
  readonly valueBytes?: readonly number[] | undefined;
  /** Number of different keys. */
  readonly keys?: number;
  endpoint(): string;
}

/** Writes one key after another until `isDone`, and records the writes. */
export async function writeUntil(writes: Write[], isDone: () => boolean, options: WriterOptions): Promise<void> {
  const { client, name, random, valueBytes = VALUE_BYTES, keys = KEYS_PER_WRITER } = options;
  while (!isDone()) {
    const isDeletion = random.below(10) === 0;
    const write: Write = {
      key: `${name}/${random.below(keys)}`,
      label: isDeletion ? undefined : `${name}:${writes.length}:`,
      valueBytes: random.pick(valueBytes),
      sentNs: nowNs(),
    };
    writes.push(write);
    const call = { endpoint: options.endpoint(), timeoutMs: TIMEOUT_MS };
    try {
      const { header } = isDeletion
        ? await client.kv.delete(write.key, call)
        : await client.kv.put(write.key, valueText(write) as string, call);
      write.answeredNs = nowNs();
      write.revision = header?.revision ?? 0;
    } catch {
      // The member is down: the next write may use another one.
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
  }
}

/** Returns the problems in the pairs found after a power cut at `cutNs`. */
export function problemsAfterCut(
  writes: readonly Write[],
  cutNs: number,
  found: { readonly kvs: readonly KeyValue[]; readonly revision: number },
): string[] {
  const problems: string[] = [];
  const pairs = new Map(found.kvs.map((kv) => [toText(kv.key), kv]));
  const byKey = new Map<string, Write[]>();
  for (const write of writes) {
    if (write.sentNs >= cutNs) continue;
    const same = byKey.get(write.key);
    if (same) same.push(write);
    else byKey.set(write.key, [write]);
  }
  const isAcknowledged = ({ answeredNs }: Write) => answeredNs !== undefined && answeredNs < cutNs;
  let lastRevision = 0;
  for (const [key, sent] of byKey) {
    const last = sent.findLastIndex(isAcknowledged);
    const acknowledged = sent[last];
    lastRevision = Math.max(lastRevision, acknowledged?.revision ?? 0);
    const pair = pairs.get(key);
    pairs.delete(key);
    const value = pair && toText(pair.value);
    const isRight = (write: Write) =>
      value === valueText(write) && (!pair || write.revision === undefined || write.revision === pair.modRevision);
    if (acknowledged ? isRight(acknowledged) : !pair) continue;
    // An unanswered write may have been executed at any later time.
    if (sent.some((write) => !isAcknowledged(write) && isRight(write))) continue;
    problems.push(
      `${key}: found ${value?.slice(0, 20) ?? "nothing"} at revision ${pair?.modRevision}, ` +
        `but the last acknowledged write was ${acknowledged?.label ?? "nothing"} at ${acknowledged?.revision}`,
    );
  }
  for (const key of pairs.keys()) problems.push(`${key}: found, but never written`);
  if (found.revision < lastRevision) {
    problems.push(`revision ${found.revision} is older than ${lastRevision}, which was acknowledged`);
  }
  return problems;
}
