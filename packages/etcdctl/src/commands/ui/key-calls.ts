// The calls with which the page reads keys. It names keys as the commands print them, with Go's escapes.
import { diff, hex16, keyText, PrefixSums, toBytes, unquoteInside } from "@etcd-ts/cli";
import {
  type Change,
  comparedKeys,
  countKeys,
  type Entry,
  type KeySource,
  type KeySpan,
  eachKey,
  keyHistory,
  listLevel,
  openFilter,
  readKey,
  type StoredKey,
  searchKeys,
} from "@etcd-ts/sources";
import { readKubernetes } from "@etcd-ts/kubernetes";
import { prefixRange } from "../../args/keys.ts";
import type { Shown } from "./source.ts";
import { latin1 } from "./timeline.ts";
import { formatted } from "./values.ts";

/** Entries in one answer. */
const PAGE_KEYS = 200;
/** A scan answers after this time with what it has found; the page then asks for more. */
const SCAN_MS = 1_000;
const HISTORY_CHANGES = 20;
const DIFF_LINES_MAX = 200;
const DIFF_LINE_CHARS_MAX = 2_000;
const TREEMAP_PREFIXES = 150;

export function keyOf(text: string): Uint8Array {
  const key = unquoteInside(text);
  if (key === undefined) throw new Error(`${text} is not a key: write \\\\ for a backslash, and \\" for a quote`);
  return toBytes(key);
}

/** What has become of a key since an earlier revision. */
const fateOf = (then: { modRevision?: number } | undefined, now: { modRevision?: number } | undefined) =>
  !now ? "deleted" : !then ? "added" : then.modRevision === now.modRevision ? undefined : "changed";

/** A part of the keys under a prefix. Revision 0 is the latest. */
interface Part {
  readonly prefix: string;
  readonly revision: number;
  /** `next` of the part before. */
  readonly from?: string | undefined;
}

const spanOf = ({ prefix, from }: Part): KeySpan => ({
  ...prefixRange(keyOf(prefix)),
  ...(from && { key: keyOf(from) }),
});

/** @param open decrypts a value of Kubernetes */
export function keyCalls(
  source: Shown,
  separator: Uint8Array,
  open: (key: Uint8Array, value: Uint8Array) => Uint8Array,
) {
  const opened = (stored: StoredKey | undefined): Uint8Array => (stored ? open(stored.key, stored.value) : Buffer.of());
  const difference = (before: StoredKey | undefined, after: StoredKey | undefined): readonly string[] => {
    const lines = diff(opened(before), opened(after), readKubernetes) ?? ["(binary)"];
    const more = lines.length - DIFF_LINES_MAX;
    const shown = lines
      .slice(0, DIFF_LINES_MAX)
      .map((line) => (line.length > DIFF_LINE_CHARS_MAX ? `${line.slice(0, DIFF_LINE_CHARS_MAX)}…` : line));
    return more > 0 ? [...shown, `(${more} more lines differ)`] : shown;
  };
  return {
    /** Lists one level. For an earlier revision, it also has what was added since. */
    async level({ prefix, revision, from }: Part, signal: AbortSignal) {
      const keys = source.keys(signal);
      const options = { prefix: keyOf(prefix), separator, limit: PAGE_KEYS, from: from ? keyOf(from) : undefined };
      const levels = await Promise.all(
        [...new Set([revision, 0])].map((at) => listLevel(keys, { ...options, revision: at })),
      );
      const [then, now = then] = levels.map(({ entries }) => new Map(entries.map((each) => [latin1(each.key), each])));
      const [end] = levels.flatMap(({ next }) => (next ? latin1(next) : [])).sort();
      const names = [...new Set([...then!.keys(), ...now!.keys()])].filter((name) => !end || name < end).sort();
      const stateOf = (entry: Entry | undefined) => entry && (entry.stored ?? {});
      const entries = await Promise.all(
        names.map(async (name) => {
          const { key, stored } = then!.get(name) ?? now!.get(name)!;
          const counts = stored ? undefined : await Promise.all(levels.map((at) => countKeys(keys, key, at.revision)));
          return { key: keyText(key), counts, fate: fateOf(stateOf(then!.get(name)), stateOf(now!.get(name))) };
        }),
      );
      return { entries, next: end && keyText(Buffer.from(end, "latin1")) };
    },

    async search(part: Part & { readonly text: string; readonly inValues: boolean }, signal: AbortSignal) {
      const { text, inValues, revision } = part;
      const filter = await openFilter(
        inValues ? { grep: text } : { match: /[*?]/.test(text) ? text : `*${text.replace(/[[\\]/g, "\\$&")}*` },
      );
      const options = { ...spanOf(part), revision, filter, keysOnly: true, readValue: opened };
      const untilMs = Date.now() + SCAN_MS;
      let found: readonly StoredKey[] = [];
      let next: Uint8Array | undefined;
      for await (const page of searchKeys(source.keys(signal), options)) {
        found = found.concat(page.kvs);
        next = found[PAGE_KEYS]?.key ?? page.next;
        if (found.length >= PAGE_KEYS || Date.now() > untilMs) break;
      }
      const entries = found.slice(0, PAGE_KEYS).map(({ key }) => ({ key: keyText(key), fate: undefined }));
      return { entries, next: next && keyText(next), note: filter.note() };
    },

    /** Lists the keys that differ between a revision and now. */
    async differences(part: Part, signal: AbortSignal) {
      const compared = comparedKeys(source.keys(signal), spanOf(part), { earlier: part.revision, later: 0 });
      let untilMs: number | undefined;
      const entries = [];
      for await (const { key, earlier, later } of compared) {
        untilMs ??= Date.now() + SCAN_MS;
        if (entries.length === PAGE_KEYS || Date.now() > untilMs)
          return { entries, next: keyText(key), note: undefined };
        const fate = fateOf(earlier, later);
        if (fate) entries.push({ key: keyText(key), fate });
      }
      return { entries, next: undefined, note: undefined };
    },

    async value(request: { key: string; revision: number; format?: string | undefined }, signal: AbortSignal) {
      const key = keyOf(request.key);
      const keys = source.keys(signal);
      const then = await readKey(keys, key, request.revision);
      const now = request.revision ? await readKey(keys, key, 0) : then;
      const fate = then || now ? fateOf(then, now) : undefined;
      return {
        fate,
        toNow: fate === "changed" || fate === "added" ? difference(then, now) : undefined,
        stored: then && {
          ...formatted(opened(then), request.format),
          ...(Buffer.compare(opened(then), then.value) !== 0 && { editable: undefined }),
          bytes: then.value.length,
          version: then.version,
          createRevision: then.createRevision,
          modRevision: then.modRevision,
          lease: then.lease === 0n ? undefined : hex16(then.lease),
        },
      };
    },

    async history({ key }: { key: string }, signal: AbortSignal) {
      // The search for an earlier deletion may take a snapshot of a cluster, or read a whole backup.
      const { kind } = source.source.about;
      const options = { to: 0, isWhole: kind === "file", signal };
      const states: Change[] = [];
      for await (const state of keyHistory(source.source, keyOf(key), options))
        if (states.push(state) > HISTORY_CHANGES) break;
      return states.slice(0, HISTORY_CHANGES).map(({ revision, stored }, i) => ({
        revision,
        kind: !stored ? "deleted" : stored.version === 1 ? "added" : "changed",
        lines: stored && states[i + 1]?.stored ? difference(states[i + 1]!.stored, stored) : [],
      }));
    },

    async space({ prefix }: { prefix: string }, signal: AbortSignal) {
      const root = keyOf(prefix);
      const sums = new PrefixSums(2, { root, separator, top: TREEMAP_PREFIXES, depth: Number.POSITIVE_INFINITY });
      const keys = source.keys(signal, { isThrottled: true });
      // Each page is read at the latest revision, because that of the first could be compacted meanwhile.
      const latest: KeySource = { ...keys, read: (request) => keys.read({ ...request, revision: 0 }) };
      for await (const { key, value } of eachKey(latest, prefixRange(root), { revision: 0, keysOnly: false })) {
        sums.add(key, key.length + value.length, 1);
      }
      return sums
        .finish()
        .map(({ prefix, level, sums: [bytes = 0, keys = 0] }) => ({ prefix: keyText(prefix), level, bytes, keys }));
    },
  };
}
