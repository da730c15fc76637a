// The formats in which the page shows a value.
import { fromBytes, textOf } from "@etcd-ts/cli";
import { isApiServerValue, jsonText, parseJson, readKubernetes, readWithoutSecrets } from "@etcd-ts/kubernetes";
import { yamlText } from "@etcd-ts/kubernetes/yaml";
import { indented } from "@etcd-ts/sources";
import { isKubernetesSecret } from "./masking.ts";

/** A browser lays out longer texts too slowly. */
const SHOWN_CHARS_MAX = 2 << 20;
const SUMMARY_CHARS = 160;
const HEX_LINE_BYTES = 16;
const INEXACT = "# Numbers, escapes or the order of fields differ from what is stored; JSON shows them exactly.\n";

/** Returns the formats that suit a value, the best first, and the value in the wanted one or else the best. */
export function formatted(value: Uint8Array, wanted: string | undefined, charsMax = SHOWN_CHARS_MAX) {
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
    Hex: () => hexDump(value.subarray(0, charsMax / 4)),
    // Binary values often have readable parts.
    ...(text === undefined && { Text: () => fromBytes(value).replace(/[^\P{C}\n]/gu, "·") }),
  };
  const formats = Object.keys(all).filter((name) => all[name]);
  const best = text === undefined && !object ? "Hex" : formats[0]!;
  const format = formats.find((name) => name === wanted) ?? best;
  const shown = (all[format] as () => string)();
  const notEditable =
    object && isApiServerValue(value)
      ? "Edit a Kubernetes object with kubectl edit."
      : text === undefined && "A binary value cannot be edited.";
  return {
    formats,
    format,
    shown: shown.slice(0, charsMax),
    isCut: shown.length > charsMax || (format === "Hex" && value.length > charsMax / 4),
    editable: notEditable ? undefined : text,
    notEditable,
  };
}

/** Like {@link formatted}, for a sensitive value. A Kubernetes Secret keeps its metadata and the names of its entries. */
export function formattedMasked(value: Uint8Array): ReturnType<typeof formatted> {
  const secret = isKubernetesSecret(value) && readWithoutSecrets(value);
  const [format, shown] = typeof secret === "object" ? ["Kubernetes", yamlText(secret)] : ["Text", "••••••••"];
  return { formats: [format], format, shown, isCut: false, editable: undefined, notEditable: false };
}

/** Returns one short line for a table. */
export function summary(value: Uint8Array): string {
  const object = readKubernetes(value);
  if (typeof object === "string") return object;
  if (object && isApiServerValue(value)) return `${object["kind"]} (${object["apiVersion"]})`;
  const text = textOf(value);
  if (text === undefined) return "(binary)";
  const line = text.slice(0, 8 * SUMMARY_CHARS).replace(/\s*\n\s*/g, " ");
  return line.length > SUMMARY_CHARS || text.length > 8 * SUMMARY_CHARS ? `${line.slice(0, SUMMARY_CHARS)}…` : line;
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
