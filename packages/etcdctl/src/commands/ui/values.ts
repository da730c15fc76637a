// The formats in which the page shows a value.
import { fromBytes, textOf } from "@etcd-ts/cli";
import { jsonText, parseJson, readKubernetes } from "@etcd-ts/kubernetes";
import { yamlText } from "@etcd-ts/kubernetes/yaml";
import { indented } from "@etcd-ts/sources";

/** A browser lays out longer texts too slowly. */
const SHOWN_CHARS_MAX = 2 << 20;
const HEX_LINE_BYTES = 16;
const INEXACT = "# Numbers, escapes or the order of fields differ from what is stored; JSON shows them exactly.\n";

/** Returns the formats that suit a value, the best first, and the value in the wanted one or else the best. */
export function formatted(value: Uint8Array, wanted: string | undefined) {
  const text = textOf(value);
  const object = readKubernetes(value);
  const json = typeof object === "object" ? object : attempt(() => /^\s*[{[]/.test(text ?? "") && parseJson(text!));
  const isYaml = /^[\w"'./-]+:(?:\s|$)|^- /m.test(text ?? "");
  const isExact = (): boolean => indented(jsonText(json || null)) === indented(text ?? "");
  const all: Record<string, unknown> = {
    Kubernetes: object && (() => (typeof object === "string" ? object : yamlText(object))),
    JSON: json && (() => indented(text ?? jsonText(json))),
    YAML: !object && (json ? () => (isExact() ? "" : INEXACT) + yamlText(json) : isYaml && (() => text)),
    Text: text !== undefined && (() => text),
    Hex: () => hexDump(value.subarray(0, SHOWN_CHARS_MAX / 4)),
    // Binary values often have readable parts.
    ...(text === undefined && { Text: () => fromBytes(value).replace(/[^\P{C}\n]/gu, "·") }),
  };
  const formats = Object.keys(all).filter((name) => all[name]);
  const best = text === undefined && !object ? "Hex" : formats[0]!;
  const format = formats.find((name) => name === wanted) ?? best;
  const shown = (all[format] as () => string)();
  const notEditable = object
    ? "Edit an object of Kubernetes with kubectl edit."
    : text === undefined
      ? "A binary value cannot be edited."
      : text.includes("\r") && "A browser would change the carriage returns (␍): use etcdctl edit.";
  return {
    formats,
    format,
    shown: shown.slice(0, SHOWN_CHARS_MAX),
    isCut: shown.length > SHOWN_CHARS_MAX,
    editable: notEditable ? undefined : text,
    notEditable,
  };
}

function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

function hexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += HEX_LINE_BYTES) {
    const part = Buffer.from(bytes.subarray(at, at + HEX_LINE_BYTES));
    const hex = part.toString("hex").replace(/../g, "$& ");
    const letters = part.toString("latin1").replace(/[^ -~]/g, ".");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${hex.padEnd(3 * HEX_LINE_BYTES)} ${letters}`);
  }
  return lines.join("\n");
}
