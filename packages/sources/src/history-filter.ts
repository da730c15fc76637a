// The flags of `history` in both tools, and the changes that they select.
import {
  badArgs,
  ERROR,
  ExitError,
  encryptionFlag,
  type Flags,
  flag,
  quote,
  terminalText,
  toBytes,
} from "@etcd-ts/cli";
import type { KeySpan } from "@etcd-ts/client/internal";
import { keyHistory, type RangeHistoryRequest, rangeHistory, withPreviousStates } from "./history.ts";
import { type Change, onlyKey, prefixSpan, type Source } from "./source.ts";

export const historyFlags = (defaults: { readonly limit: number; readonly isWhole: boolean }) => [
  flag.bool("prefix", "select all keys that start with KEY"),
  flag.bool("deletions", "print only deletions"),
  flag.string("since", "omit changes before this time, in a backup repository: '2026-01-05 14:03' or 2h"),
  flag.string("until", "omit changes after this time, in a backup repository"),
  flag.int64("limit", "print only this many of the newest changes; 0 means no limit", {
    default: String(defaults.limit),
  }),
  flag.bool("all", "include changes from before the key was last created", { default: String(defaults.isWhole) }),
  flag.strings(
    "audit",
    "show who made each change, from the members' audit logs: files, also compressed, or directories",
    {
      isPath: true,
      needsValue: true,
    },
  ),
  encryptionFlag(),
];

export interface HistoryFilter {
  readonly key: Uint8Array;
  readonly isPrefix: boolean;
  readonly span: KeySpan;
  readonly isDeletionsOnly: boolean;
  readonly sinceMs: number | undefined;
  readonly untilMs: number | undefined;
  readonly limit: number;
  readonly isWhole: boolean;
  /** For messages, such as `deletion below "/app/"`. */
  readonly text: string;
}

/** Reads {@link historyFlags}. @param timeOf parses a time; undefined for a source without times @throws ExitError */
export function historyFilter(
  flags: Flags<ReturnType<typeof historyFlags>[number]>,
  name: string,
  timeOf: ((text: string, flag: string) => number) | undefined,
): HistoryFilter {
  const [key, isPrefix, isDeletionsOnly] = [toBytes(name), flags.bool("prefix"), flags.bool("deletions")];
  if (name === "" && !isPrefix)
    throw new ExitError(ERROR, "etcdserver: key is not provided; for all keys, add --prefix");
  const [sinceMs, untilMs] = (["since", "until"] as const).map((each) => {
    if (!flags.changed(each)) return undefined;
    if (!timeOf) throw badArgs(`--${each} requires a backup repository, because etcd does not record times`);
    return timeOf(flags.string(each), each);
  });
  return {
    key,
    isPrefix,
    span: isPrefix ? prefixSpan(key) : onlyKey(key),
    isDeletionsOnly,
    sinceMs,
    untilMs,
    limit: flags.number("limit") > 0 ? flags.number("limit") : Number.POSITIVE_INFINITY,
    isWhole: flags.bool("all"),
    text: `${isDeletionsOnly ? "deletion" : "change"} ${isPrefix ? "below" : "of"} ${quote(name)}`,
  };
}

/** Returns whether the filter selects the history of one key, with its state from before the source's first change. */
export const isKeyHistory = ({ isPrefix, isDeletionsOnly, sinceMs, untilMs }: HistoryFilter): boolean =>
  !isPrefix && !isDeletionsOnly && (sinceMs ?? untilMs) === undefined;

export function changeRequestOf({ span, isDeletionsOnly, sinceMs, untilMs }: HistoryFilter) {
  return { ...span, isDeletionsOnly, sinceMs, untilMs } satisfies Partial<RangeHistoryRequest>;
}

/** Yields the selected changes with `previous`, newest first, whatever the limit. @param to 0 for the latest */
export function selectedChanges(source: Source, filter: HistoryFilter, to: number): AsyncIterable<Change> {
  if (!isKeyHistory(filter))
    return rangeHistory(source, { ...changeRequestOf(filter), to, withPrevious: !filter.isDeletionsOnly });
  const searchesChanges = source.about.kind === "repository";
  // One more change shows that there are older ones, and needs its previous state.
  const expected = source.about.kind === "cluster" ? filter.limit + 2 : 0;
  return withPreviousStates(keyHistory(source, filter.key, { to, isWhole: filter.isWhole, searchesChanges, expected }));
}

/** Returns the lines about changes that are missing after a part of a backup, if it is within the filter's times. */
export function gapWarnings({ about }: Source, filter: HistoryFilter): string {
  const { gaps = [], sinceMs = 0, untilMs = 0 } = about;
  const isOutside = untilMs < (filter.sinceMs ?? 0) || sinceMs > (filter.untilMs ?? sinceMs);
  return isOutside && !about.isNewest ? "" : gaps.map((line) => `Warning: ${terminalText(line)}\n`).join("");
}
