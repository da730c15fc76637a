// The calls with which the page reads values and leases: those of one key, or of a folder's table.
import { hex16, keyText, mapBounded, textOf } from "@etcd-ts/cli";
import { Lease } from "@etcd-ts/client/wire";
import { isApiServerValue } from "@etcd-ts/kubernetes";
import { countKeys, type Entry, eachKey, keyAfter, listLevel, readKey, type StoredKey } from "@etcd-ts/sources";
import type { Connected, CtlClient } from "../../context.ts";
import { forEditing } from "../edit/layout.ts";
import { type Compared, type Comparison, ignoringUnreadable } from "./comparison.ts";
import { difference } from "./difference.ts";
import { type Part, REQUESTS_AT_ONCE } from "./key-calls.ts";
import { isSensitive } from "./masking.ts";
import { hasPrefix, keyOf } from "./names.ts";
import type { Shown } from "./source.ts";
import { formatted, formattedMasked, summary } from "./values.ts";

/** A part of a table ends at one of these sizes. */
const TABLE = { rows: 100, valueBytes: 4 << 20 };
const LEASE_KEYS_MAX = 50;

interface ValueRequest extends Compared {
  readonly key: string;
  readonly format?: string | undefined;
  /** Hides a sensitive value. */
  readonly masks?: boolean;
}

const leaseOf = ({ lease }: StoredKey): string | undefined => (lease === 0n ? undefined : hex16(lease));
export const leaseId = (text: string): bigint =>
  BigInt.asIntN(64, text[0] === "-" ? -BigInt(`0x${text.slice(1)}`) : BigInt(`0x${text}`));

export function valueCalls(
  source: Shown,
  { root, separator }: { readonly root: Uint8Array; readonly separator: Uint8Array },
  comparison: Comparison,
  connect: () => Promise<Connected<CtlClient>>,
) {
  const { opened } = comparison;
  const timeToLive = async (lease: string, keys: boolean, signal: AbortSignal) => {
    const { client, timeoutMs } = await connect();
    return await client.call(Lease.methods.leaseTimeToLive, { id: leaseId(lease), keys }, { timeoutMs, signal });
  };
  const rowOf = (stored: StoredKey) => ({
    key: keyText(stored.key),
    keys: undefined,
    stored: {
      summary: isSensitive(stored.key, opened(stored)) ? undefined : summary(opened(stored)),
      bytes: stored.value.length,
      modRevision: stored.modRevision,
      timeMs: source.timeline.timeOf(stored.modRevision),
      lease: leaseOf(stored),
    },
  });

  return {
    async value(request: ValueRequest, signal: AbortSignal) {
      const key = keyOf(request.key);
      const sides = await comparison.sides(request, signal);
      const { earlier, later, isOne } = sides;
      const then = await readKey(earlier.keys, key, earlier.revision);
      const now = isOne
        ? then
        : await readKey(later.keys, key, 0).catch((error) => ignoringUnreadable(sides)(error) ?? then);
      const fate = comparison.fateOfValues(then, now);
      const value = opened(then);
      const isMasked = request.masks === true && isSensitive(key, value);
      const shown = isMasked ? formattedMasked(value) : formatted(value, request.format);
      const editable = then && Buffer.compare(value, then.value) === 0 ? shown.editable : undefined;
      const maskedKey = request.masks ? key : undefined;
      return {
        fate,
        isRevealed: request.masks !== true,
        toNow: fate === "changed" || fate === "added" ? difference(value, opened(now), maskedKey) : undefined,
        stored: then && {
          ...shown,
          editable,
          editing: editable === undefined ? undefined : forEditing(editable),
          isMasked,
          isObject: isApiServerValue(value),
          bytes: then.value.length,
          version: then.version,
          createRevision: then.createRevision,
          modRevision: then.modRevision,
          timeMs: source.timeline.timeOf(then.modRevision),
          lease: leaseOf(then),
        },
      };
    },

    /** Returns the stored bytes in base64, and a text for the clipboard: the value itself, if that is text. */
    async content(request: { key: string; revision: number; format?: string | undefined }, signal: AbortSignal) {
      const stored = await readKey(source.keys(signal), keyOf(request.key), request.revision);
      if (!stored) throw new Error("this key does not exist");
      const text = textOf(opened(stored)) ?? formatted(opened(stored), request.format, Number.POSITIVE_INFINITY).shown;
      return { base64: Buffer.from(stored.value).toString("base64"), text };
    },

    /** Lists one level with the beginnings of its values. A sensitive value has no `summary`. */
    async table({ prefix, revision: wanted, from }: Part, signal: AbortSignal) {
      const keys = source.keys(signal);
      const options = { prefix: keyOf(prefix), separator, limit: TABLE.rows, from: from ? keyOf(from) : undefined };
      const { entries, next, revision } = await listLevel(keys, { ...options, revision: wanted });
      const folders = entries.filter(({ stored }) => !stored);
      const counts = await mapBounded(folders, REQUESTS_AT_ONCE, ({ key }) => countKeys(keys, key, revision));
      const rows: (ReturnType<typeof rowOf> | { key: string; keys: number; stored: undefined })[] = [];
      let bytes = 0;
      for (let at = 0; at < entries.length; at++) {
        const { key, stored } = entries[at] as Entry;
        if (!stored) {
          rows.push({ key: keyText(key), keys: counts.shift() ?? 0, stored });
          continue;
        }
        while (entries[at + 1]?.stored) at++;
        const span = { key, rangeEnd: keyAfter((entries[at] as Entry).key) };
        for await (const each of eachKey(keys, span, { revision, keysOnly: false })) {
          if (bytes > TABLE.valueBytes) return { rows, next: keyText(each.key) };
          bytes += each.value.length;
          rows.push(rowOf(each));
        }
      }
      return { rows, next: next && keyText(next) };
    },

    /** Returns the seconds that leases of the live cluster have left; -1 for one that has ended. */
    async ttls({ leases }: { leases: readonly string[] }, signal: AbortSignal) {
      const ask = async (lease: string) => [lease, (await timeToLive(lease, false, signal)).ttl] as const;
      return Object.fromEntries(await mapBounded(leases.slice(0, TABLE.rows), REQUESTS_AT_ONCE, ask));
    },

    async lease({ lease }: { lease: string }, signal: AbortSignal) {
      const { grantedTtl, keys } = await timeToLive(lease, true, signal);
      const inside = keys.filter((key) => hasPrefix(key, root)).sort(Buffer.compare);
      const named = inside.slice(0, LEASE_KEYS_MAX).map((key) => keyText(key));
      return { grantedTtl, count: keys.length, outside: keys.length - inside.length, keys: named };
    },
  };
}
