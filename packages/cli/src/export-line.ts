// A line of `export`, in both tools: one JSON object for each key. Keys and values are strings if they are UTF-8, else
// {"base64": "..."}, so that all bytes survive.
import { isUtf8 } from "node:buffer";
import { hex16 } from "@etcd-ts/formats/go/strconv";
import { terminalJson } from "./terminal-text.ts";

type Text = string | { readonly base64: string };

interface Line {
  readonly key: Text;
  readonly value: Text;
  /** In hexadecimal. */
  readonly lease?: string | undefined;
  /** The lease's granted time to live in seconds. */
  readonly ttl?: number | undefined;
}

export const jsonBytes = (bytes: Uint8Array): Text => {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return isUtf8(buffer) ? buffer.toString() : { base64: buffer.toString("base64") };
};

/** @param ttl granted time to live of the key's lease; undefined if the lease has ended */
export function exportLine(
  { key, value, lease }: { readonly key: Uint8Array; readonly value: Uint8Array; readonly lease: bigint },
  ttl: number | undefined,
): string {
  const line: Line = {
    key: jsonBytes(key),
    value: jsonBytes(value),
    ...(lease === 0n ? {} : { lease: hex16(lease), ttl }),
  };
  const json = terminalJson(JSON.stringify(line));
  return `${process.platform === "win32" ? asciiJson(json) : json}\n`;
}

/** The `>` of PowerShell before 7.4 reads a program's output in the console's code page, which only ASCII survives. */
const asciiJson = (json: string): string =>
  json.replace(/[\u0080-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
