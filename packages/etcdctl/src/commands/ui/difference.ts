// The difference between two values, cut to a size that a browser can show.
import { diff } from "@etcd-ts/cli";
import { readKubernetes, readWithoutSecrets } from "@etcd-ts/kubernetes";
import { isKubernetesSecret, isSensitive } from "./masking.ts";

const LINES_MAX = 200;
const LINE_CHARS_MAX = 2_000;
/** Of a long line, this much is shown before its first difference. */
const CONTEXT_CHARS = 80;

/** @param maskedKey the key of the values, if sensitive ones are to be hidden */
export function difference(before: Uint8Array, after: Uint8Array, maskedKey?: Uint8Array): readonly string[] {
  if (Buffer.compare(before, after) === 0) return [];
  const values = [before, after].filter(({ length }) => length > 0);
  const isMasked = maskedKey !== undefined && values.some((value) => isSensitive(maskedKey, value));
  if (isMasked && !values.every(isKubernetesSecret)) return ["(masked)"];
  const lines = diff(before, after, isMasked ? readWithoutSecrets : readKubernetes) ?? ["(binary)"];
  if (lines.length === 0) {
    const [had, has] = [before, after].map((value) => value.at(-1) === 0x0a);
    return [had === has ? "(only the encoding differs)" : `${has ? "+" : "-"} (newline at the end)`];
  }
  const [removed, added] = ["-", "+"].map((sign) =>
    lines.filter((line) => line[0] === sign && line.length > LINE_CHARS_MAX),
  );
  const cut = (line: string): string => {
    if (line.length <= LINE_CHARS_MAX) return line;
    const [own, others] = line[0] === "-" ? [removed, added] : [added, removed];
    const other = others?.[own?.indexOf(line) ?? 0] ?? "";
    let same = 2;
    while (same < line.length && line[same] === other[same]) same++;
    const start = Math.max(same - CONTEXT_CHARS, 2);
    const end = start + LINE_CHARS_MAX;
    return `${line.slice(0, 2)}${start > 2 ? "…" : ""}${line.slice(start, end)}${end < line.length ? "…" : ""}`;
  };
  const shown = lines.slice(0, LINES_MAX).map(cut);
  return lines.length > LINES_MAX ? [...shown, `(${lines.length - LINES_MAX} more lines differ)`] : shown;
}
