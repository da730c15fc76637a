// `history`: the changes of some keys, oldest first.
import { timeText, whenText } from "@etcd-ts/backup";
import { diff, diffText, ERROR, ExitError, fromBytes, keyText, noColors, quote, terminalJson } from "@etcd-ts/cli";
import { readEncryptionConfig, readKubernetes } from "@etcd-ts/kubernetes";
import {
  type About,
  type Change,
  changeRequestOf,
  eachChange,
  gapWarnings,
  type HistoryFilter,
  isKeyHistory,
  partsOf,
  prefixSpan,
  rangeHistory,
  reversed,
  selectedChanges,
  type Selection,
  type Source,
  warnOfFolder,
} from "@etcd-ts/sources";
import type { AuditLine, Authors } from "@etcd-ts/sources/audit-history";
import type { Tool } from "./context.ts";
import { withSource } from "./sources/open.ts";

/** A longer value is shown by its size. */
const SHOWN_VALUE_BYTES_MAX = 200;
/** Larger than any Kubernetes object. */
const COMPARED_BYTES_MAX = 2 * 2 ** 20;
const OUTPUT_CHARS = 64 * 1024;
const EMPTY = new Uint8Array(0);

export interface HistoryOptions {
  readonly filter: HistoryFilter;
  /** `fields` also prints what has changed in each value. */
  readonly format: "json" | "oneline" | "fields";
  readonly authors: Authors | undefined;
  readonly encryptionConfig: string;
}

/** Decrypts a value of Kubernetes. */
type Open = (key: Uint8Array, value: Uint8Array) => Uint8Array;

/** A value of one line is shown whole, or not at all. */
const hasFields = (value: Uint8Array): boolean =>
  value.length <= COMPARED_BYTES_MAX &&
  (/^\s*[{[]/.test(fromBytes(value.subarray(0, 64))) ||
    value.includes(10) ||
    typeof readKubernetes(value) === "object");

function jsonLine(
  { revision, timeMs, earliestMs, key, stored }: Change,
  { chain }: About,
  open: Open,
  audit?: AuditLine | null,
): string {
  const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString("base64");
  const put = stored && {
    value: base64(open(key, stored.value)),
    version: stored.version,
    lease: String(stored.lease),
  };
  const time = timeMs === undefined ? undefined : new Date(timeMs);
  const earliestTime = earliestMs === undefined ? undefined : new Date(earliestMs);
  const line = {
    time,
    earliestTime,
    chain,
    revision,
    type: stored ? "PUT" : "DELETE",
    key: base64(key),
    ...put,
    audit,
  };
  return terminalJson(JSON.stringify(line));
}

function simpleLine({ revision, timeMs, key, stored }: Change): string {
  const time = timeMs === undefined ? "" : `${timeText(timeMs)}  `;
  const start = `${time}${revision}  ${stored ? "PUT   " : "DELETE"}  ${keyText(key)}`;
  if (!stored) return start;
  const text = stored.value.length > SHOWN_VALUE_BYTES_MAX ? undefined : quote(stored.value);
  return `${start}  ${text === undefined || text.includes("\\x") ? `(${stored.value.length} bytes)` : text}`;
}

const lateText = ({ timeMs, earliestMs }: Change): string =>
  timeMs === undefined || earliestMs === undefined ? "" : `  (made ${whenText(timeMs, earliestMs)})`;

function changedFields({ key, stored, previous }: Change, open: Open): string {
  const value = stored && open(key, stored.value);
  const before = stored?.version === 1 ? EMPTY : previous && open(key, previous.value);
  if (!value || !before || !hasFields(value) || (before !== EMPTY && !hasFields(before))) return "";
  return diffText(diff(before, value, readKubernetes) ?? [], noColors);
}

export async function printHistory(tool: Tool, selection: Selection, options: HistoryOptions): Promise<void> {
  const { io } = tool;
  const { filter, format, authors } = options;
  const open = (await readEncryptionConfig(options.encryptionConfig)).opener(io.err);
  // The value before a key's first change is in a base snapshot, which takes long to read.
  const withPrevious =
    format === "fields" &&
    !filter.isDeletionsOnly &&
    (({ key, stored }: Change): boolean => stored !== undefined && hasFields(open(key, stored.value)));
  const textOf = (change: Change, about: About): string => {
    const line = authors?.of({ ...change, cluster: about.clusterId, isDeletion: !change.stored });
    if (format === "json") return `${jsonLine(change, about, open, authors && (line ?? null))}\n`;
    return `${simpleLine(change)}${lateText(change)}\n${authors?.text(line) ?? ""}${format === "fields" ? changedFields(change, open) : ""}`;
  };
  await withSource(
    tool,
    selection,
    { scope: prefixSpan(filter.key), use: "history", acceptsDamage: true },
    async (source) => {
      let count = 0;
      for (const { part, changes } of await selectParts(source, filter, withPrevious)) {
        let text = "";
        try {
          for await (const change of changes) {
            text += textOf(change, part.about);
            count++;
            if (text.length < OUTPUT_CHARS && !io.out.isTerminal) continue;
            io.out.write(text);
            text = "";
          }
        } finally {
          io.out.write(text);
        }
        io.err.write(gapWarnings(part, filter));
      }
      if (count === 0 && !filter.isPrefix) await warnOfFolder(io.err, source, { key: filter.key, verb: "see" });
      if (count === 0) throw new ExitError(ERROR, `${source.about.name} has recorded no ${filter.text}`);
    },
  );
}

/** Returns the parts of a source, oldest first, each with its selected changes. */
async function selectParts(source: Source, filter: HistoryFilter, withPrevious: false | ((change: Change) => boolean)) {
  const request = { ...changeRequestOf(filter), withPrevious };
  const stopsAtCreation = isKeyHistory(filter) && !filter.isWhole;
  const parts: { part: Source; changes: AsyncIterable<Change> }[] = [];
  let left = filter.limit;
  async function* newest(part: Source): AsyncGenerator<Change> {
    const isFile = part.about.kind === "file";
    for await (const change of isFile ? selectedChanges(part, filter, 0) : rangeHistory(part, { ...request, to: 0 })) {
      yield change;
      left = stopsAtCreation && change.stored?.version === 1 ? 0 : left - 1;
      if (left === 0) return;
    }
  }
  for await (const part of partsOf(source)) {
    if (left === 0) break;
    // A file also has the state of a key from before its compaction.
    const isWholePart =
      left === Number.POSITIVE_INFINITY && !stopsAtCreation && !(isKeyHistory(filter) && part.about.kind === "file");
    const changes = isWholePart
      ? eachChange(part, { ...request, to: (await part.revisions()).last })
      : await reversed(newest(part));
    parts.unshift({ part, changes });
  }
  return parts;
}
