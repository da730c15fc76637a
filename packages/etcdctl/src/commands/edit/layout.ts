// Shows a value in a form that is easier to edit, and stores the result in the value's own form again.
import { indented } from "@etcd-ts/sources";

/** `tight` is `{"a":1,"b":2}` and `spaced` is `{"a": 1, "b": 2}`; both are edited with indentation. */
export interface Layout {
  readonly kind: "exact" | "crlf" | "tight" | "spaced";
  /** What follows JSON on one line: nothing, or a newline. */
  readonly end: string;
}

export const EXACT: Layout = { kind: "exact", end: "" };

export function isJsonText(text: string): boolean {
  try {
    return typeof JSON.parse(text) === "object";
  } catch {
    return false;
  }
}

/** Text that is no longer JSON is stored as it was typed. */
export function asStored(text: string, { kind, end }: Layout): string {
  if (kind === "crlf") return text.replaceAll("\n", "\r\n");
  if (kind === "exact" || !isJsonText(text)) return text;
  const space = kind === "spaced" ? " " : "";
  const token = (found: string): string => (found[0] === '"' ? found : /[,:]/.test(found) ? found + space : "");
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[,:]|\s+/g, token) + end;
}

/** Chooses only a layout from which {@link asStored} gives back every byte. */
export function forEditing(stored: string): { readonly text: string; readonly layout: Layout } {
  const end = /\r?\n$/.exec(stored)?.[0] ?? "";
  const oneLine = isJsonText(stored) ? (["tight", "spaced"] as const) : [];
  const choices = [
    ...oneLine.map((kind) => ({ text: indented(stored), layout: { kind, end } })),
    ...(stored.includes("\r\n")
      ? [{ text: stored.replaceAll("\r\n", "\n"), layout: { kind: "crlf", end: "" } as const }]
      : []),
  ];
  const isExact = ({ text, layout }: (typeof choices)[number]): boolean => asStored(text, layout) === stored;
  // An empty object has no style of its own.
  return choices.find((each) => each.text.includes("\n") && isExact(each)) ?? { text: stored, layout: EXACT };
}
