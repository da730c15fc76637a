// `history`: the changes that a repository has recorded for some keys, oldest first.
import { ERROR, ExitError, keyText, quote, terminalJson, terminalText, toBytes } from "@etcd-ts/cli";
import { type Change, newestChainProblem, parseTime, readFrames, readRecorded, timeText } from "@etcd-ts/backup";
import { type AuditLine, readAuthors } from "@etcd-ts/sources/audit-history";
import { readEncryptionConfig } from "@etcd-ts/kubernetes";
import { keyOfKeyValue, readKeyValue } from "@etcd-ts/server/storage";
import type { CommandContext } from "../context.ts";
import { isJson } from "../print.ts";
import { changedFields } from "./changed-fields.ts";
import { withRepository } from "./open.ts";

/** A longer value is shown by its size. */
const SHOWN_VALUE_BYTES_MAX = 200;

/** Decrypts a value of Kubernetes. */
type Open = (key: Uint8Array, value: Uint8Array) => Uint8Array;
type Line = (
  change: Change,
  event: Change["events"][number],
  chain: number,
  open: Open,
  audit?: AuditLine | null,
) => string;

const jsonLine: Line = ({ revision, timeMs }, { isDeletion, stored }, chain, open, audit) => {
  const { key, value, version, lease } = readKeyValue(stored);
  const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString("base64");
  const put = isDeletion ? {} : { value: base64(open(key, value)), version, lease: String(lease) };
  const line = {
    time: new Date(timeMs),
    chain,
    revision,
    type: isDeletion ? "DELETE" : "PUT",
    key: base64(key),
    ...put,
    audit,
  };
  return terminalJson(JSON.stringify(line));
};

const simpleLine: Line = ({ revision, timeMs }, { isDeletion, stored }) => {
  const { key, value } = readKeyValue(stored);
  const start = `${timeText(timeMs)}  ${revision}  ${isDeletion ? "DELETE" : "PUT   "}  ${keyText(key)}`;
  if (isDeletion) return start;
  const text = value.length > SHOWN_VALUE_BYTES_MAX ? undefined : quote(value);
  return `${start}  ${text === undefined || text.includes("\\x") ? `(${value.length} bytes)` : text}`;
};

export async function printHistory(
  context: CommandContext,
  location: string,
  name: string,
  auditFiles?: readonly string[],
): Promise<void> {
  const { flags, io } = context;
  const timeOf = (flag: string): number | undefined =>
    flags.changed(flag) ? parseTime(flags.string(flag), Date.now(), flag) : undefined;
  const [sinceMs = 0, untilMs = Number.POSITIVE_INFINITY] = [timeOf("since"), timeOf("until")];
  const wanted = Buffer.from(toBytes(name));
  const isPrefix = flags.bool("prefix");
  const isDeletionsOnly = flags.bool("deletions");
  const lineOf = isJson(context) ? jsonLine : simpleLine;
  const open = (await readEncryptionConfig(flags.string("encryption-config"))).opener(io.err);
  const authors = auditFiles && (await readAuthors(auditFiles, { key: wanted, isPrefix }, io.err));
  const isWanted = ({ isDeletion, stored }: Change["events"][number]): boolean => {
    const key = keyOfKeyValue(stored);
    return (isDeletion || !isDeletionsOnly) && wanted.equals(isPrefix ? key.subarray(0, wanted.length) : key);
  };
  return await withRepository(context, location, async ({ repository, catalog }) => {
    const { spans } = catalog;
    let count = 0;
    for (const [at, whole] of spans.entries()) {
      const [base] = whole.bases;
      const { periods, segments } = whole;
      if (!base || periods.every((period) => period.sinceMs > untilMs)) continue;
      // After a clock was set back, any frame may have the time.
      const isInOrder = periods.every((period, i) => period.sinceMs >= (periods[i - 1]?.untilMs ?? 0));
      if (isInOrder && periods.at(-1)!.untilMs < sinceMs) continue;
      // A segment's last changes may be later than the end of its coverage, but not later than that of the next one.
      const first = isInOrder ? segments.findIndex((_, i) => (segments[i + 1]?.untilMs ?? untilMs) >= sinceMs) : 0;
      const start = { ...base, frame: Math.max(base.frame, segments[first]?.firstFrame ?? 0) };
      const selection = { key: wanted, isPrefix };
      const fieldsOf =
        isJson(context) || flags.bool("oneline")
          ? undefined
          : changedFields(context, { repository, catalog }, { chain: whole.chain, selection, open });
      for await (const frame of readFrames(repository, whole, start)) {
        for await (const recorded of readRecorded(repository, frame)) {
          const lines: string[] = [];
          for (const change of recorded) {
            if (change.kind !== "change" || change.timeMs < sinceMs || change.timeMs > untilMs) continue;
            for (const event of change.events.filter(isWanted)) {
              const fields = (await fieldsOf?.(change.revision, event)) ?? "";
              const audit = authors?.of({
                ...change,
                cluster: base.clusterId,
                key: keyOfKeyValue(event.stored),
                isDeletion: event.isDeletion,
              });
              const author = authors && !isJson(context) ? authors.text(audit) : "";
              lines.push(`${lineOf(change, event, whole.chain, open, authors && (audit ?? null))}\n${author}${fields}`);
            }
          }
          count += lines.length;
          if (lines.length > 0) io.out.write(lines.join(""));
        }
        if (isInOrder && frame.header.untilMs > untilMs) break;
      }
      if (whole.missing === undefined && at === spans.length - 1) continue;
      const cause = whole.missing === undefined ? "" : `: ${terminalText(repository.pathOf(whole.missing))} is missing`;
      io.err.write(`Warning: the backup has a gap after revision ${whole.lastRevision}${cause}\n`);
    }
    const later = newestChainProblem(repository, catalog);
    if (later) io.err.write(`Warning: ${terminalText(later)}\n`);
    const what = `${isDeletionsOnly ? "deletion" : "change"} ${isPrefix ? "below" : "of"} ${quote(name)}`;
    if (count === 0) throw new ExitError(ERROR, `${location} has recorded no ${what}`);
  });
}
