// Log lines on standard error in zap's console format: tab-separated columns, then the fields as one JSON object.
import { type Report, report, sentence, usesOwnWords } from "@etcd-ts/cli";
import type { Logger } from "@etcd-ts/server/storage";
import type { ToolIo } from "./context.ts";

type Level = "info" | "warn" | "error" | "fatal";
type LogFields = Readonly<Record<string, unknown>>;

/** The caller column that etcd's tool prints for each message. */
const CALLERS: Readonly<Record<string, string>> = {
  "restoring snapshot": "snapshot/v3_snapshot.go:265",
  "restored snapshot": "snapshot/v3_snapshot.go:293",
  "Trimming membership information from the backend...": "membership/store.go:141",
  "bumping latest revision": "snapshot/v3_snapshot.go:356",
  "marking revision compacted": "snapshot/v3_snapshot.go:373",
  "added member": "membership/cluster.go:421",
  defragmenting: "backend/backend.go:509",
  "finished defragmenting directory": "backend/backend.go:561",
  "saveSnap(Snapshoter.Load) failed": "etcdutl/backup_command.go:154",
};

function timestamp(): string {
  const now = new Date();
  const offset = -now.getTimezoneOffset();
  const local = new Date(now.getTime() + offset * 60_000).toISOString().substring(0, 19);
  if (offset === 0) return `${local}Z`;
  const two = (value: number) => String(Math.floor(value)).padStart(2, "0");
  return `${local}${offset < 0 ? "-" : "+"}${two(Math.abs(offset) / 60)}:${two(Math.abs(offset) % 60)}`;
}

function jsonText(value: unknown): string {
  if (typeof value === "bigint") return value.toString();
  if (value instanceof Error) return JSON.stringify(value.message);
  if (Array.isArray(value)) return `[${value.map(jsonText).join(", ")}]`;
  return JSON.stringify(value) ?? "null";
}

function line(level: string, message: string, fields: LogFields): string {
  const names = Object.entries(fields).map(([name, value]) => `${JSON.stringify(name)}: ${jsonText(value)}`);
  const columns = [timestamp(), level, CALLERS[message] ?? "etcdutl/main.go:1", message];
  if (names.length > 0) columns.push(`{${names.join(", ")}}`);
  return `${columns.join("\t")}\n`;
}

function plainLine(label: string, message: string, { error, ...fields }: LogFields): Report {
  const details = Object.entries(fields).map(([name, value]) => `${name} ${jsonText(value)}`);
  const reason = error === undefined ? "" : `: ${error instanceof Error ? error.message : String(error)}`;
  const text = `${label}: ${message}${reason}${details.length > 0 ? ` (${details.join(", ")})` : ""}`;
  return sentence(text);
}

/** In our own words, only warnings and errors are printed, as plain text. */
export function log(io: ToolIo, level: Level, message: string, fields: LogFields = {}): void {
  if (!usesOwnWords(io)) io.err.write(line(level, message, fields));
  else if (level !== "info") report(io.err, plainLine(level === "warn" ? "Warning" : "Error", message, fields));
}

export function consoleLogger(io: ToolIo): Logger {
  const at = (level: Level) => (message: string, fields?: LogFields) => log(io, level, message, fields);
  return { debug: () => {}, info: at("info"), warn: at("warn"), error: at("error"), isDebugEnabled: false };
}
