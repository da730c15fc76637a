/**
 * Log output in zap's JSON format: one object per line, keys in zap's order. Modules use only the Logger interface of
 * lib/log; main.ts creates the logger from the configuration.
 *
 * Lines are sampled as in etcd: of those with the same level and message, the first hundred per second are written,
 * then every hundredth.
 */
import fs from "node:fs";
import path from "node:path";
import { type FlagSet, SetupError } from "./config/index.ts";
import { asBuffer } from "./lib/bytes.ts";
import type { Clock } from "./lib/clock.ts";
import { fileErrorText, namedMessage } from "./lib/go-errors.ts";
import { formatLogTime } from "./lib/go-format.ts";
import type { LogFields, Logger } from "./lib/log.ts";
import {
  backupPath,
  compressFile,
  expiredBackups,
  mustRotate,
  parseRotationConfig,
  type RotationConfig,
} from "./log-rotation.ts";
import { DescriptorSink, type LogSink, standardSink } from "./log-sink.ts";

export { type LogSink, parseRotationConfig };

const severity = { debug: 0, info: 1, warn: 2, error: 3, dpanic: 4, panic: 5, fatal: 6 } as const;

export type LogLevel = keyof typeof severity;

/** Returns undefined for a level that zap does not know; etcd panics then. */
export function parseLogLevel(text: string): LogLevel | undefined {
  const name = text.toLowerCase();
  return name === "" ? "info" : Object.hasOwn(severity, name) ? (name as LogLevel) : undefined;
}

/** Longer strings are cut off, so that a request cannot write megabytes to the log. */
const STRING_CHARS_MAX = 16 * 1024;

/** Encodes a string as zap does: as JSON, with U+2028 and U+2029 escaped. */
function jsonString(text: string): string {
  const shown = text.length > STRING_CHARS_MAX ? `${text.substring(0, STRING_CHARS_MAX)}...` : text;
  return JSON.stringify(shown).replaceAll("\u2028", "\\u2028").replaceAll("\u2029", "\\u2029");
}

function jsonValue(value: unknown, depth = 0): string {
  if (typeof value === "string") return jsonString(value);
  if (typeof value === "number" && !Number.isFinite(value)) return jsonString(String(value).replace("Infinity", "Inf"));
  if (typeof value === "number" || typeof value === "bigint" || typeof value === "boolean") return String(value);
  if (typeof value !== "object" || value === null) return "null";
  if (value instanceof Error) return jsonString(namedMessage(value));
  if (value instanceof Uint8Array) return `"${asBuffer(value).toString("base64")}"`;
  if (depth > 8) return jsonString("...");
  if (Array.isArray(value)) return `[${value.map((item) => jsonValue(item, depth + 1)).join(",")}]`;
  return `{${jsonMembers(value, ":", depth + 1).join(",")}}`;
}

/** Returns `"key":value` for each member that is not undefined. */
function jsonMembers(object: object | undefined, colon: ":" | ": ", depth = 0): string[] {
  return Object.entries(object ?? {})
    .filter(([, value]) => value !== undefined)
    .map(([key, value]) => jsonString(key) + colon + jsonValue(value, depth));
}

export interface LogEntry {
  readonly level: LogLevel;
  readonly timeMs: number;
  readonly name: string | undefined;
  readonly caller: string;
  readonly message: string;
  readonly fields: LogFields | undefined;
}

export function encodeJson(entry: LogEntry): string {
  let line = `{"level":"${entry.level}","ts":"${formatLogTime(entry.timeMs)}"`;
  if (entry.name) line += `,"logger":${jsonString(entry.name)}`;
  line += `,"caller":${jsonString(entry.caller)},"msg":${jsonString(entry.message)}`;
  for (const field of jsonMembers(entry.fields, ":")) line += `,${field}`;
  return `${line}}\n`;
}

/** Encodes an entry in zap's console format: columns separated by tabs, fields as one JSON object. */
export function encodeConsole(entry: LogEntry): string {
  const columns = [formatLogTime(entry.timeMs), entry.level];
  if (entry.name) columns.push(entry.name);
  columns.push(entry.caller, entry.message);
  const fields = jsonMembers(entry.fields, ": ");
  if (fields.length > 0) columns.push(`{${fields.join(", ")}}`);
  return `${columns.join("\t")}\n`;
}

const fileSink = (file: string, mode: number, clock: Clock): LogSink =>
  new DescriptorSink(fs.openSync(file, "a", mode), file, clock);

/** Log file that is renamed to `name-<time>.ext` before it would exceed its size limit. Old files are deleted. */
export class RotatingFileSink implements LogSink {
  readonly #file: string;
  readonly #config: RotationConfig;
  readonly #clock: Clock;
  #sink: LogSink;
  #size: number;

  constructor(file: string, config: RotationConfig, clock: Clock) {
    this.#file = file;
    this.#config = config;
    this.#clock = clock;
    this.#sink = fileSink(file, 0o600, clock);
    this.#size = fs.statSync(file).size;
  }

  write(line: string): void {
    const length = Buffer.byteLength(line);
    if (mustRotate(this.#size, length, this.#config)) this.#rotate();
    this.#sink.write(line);
    this.#size += length;
  }

  close(): void {
    this.#sink.close();
  }

  #rotate(): void {
    const nowMs = this.#clock.nowMs();
    const backup = backupPath(this.#file, this.#config, nowMs);
    this.#sink.close();
    if (fs.existsSync(this.#file)) fs.renameSync(this.#file, backup);
    this.#sink = fileSink(this.#file, 0o600, this.#clock);
    this.#size = 0;
    if (this.#config.compress) void compressFile(backup).catch(() => {});
    if (this.#config.maxAgeDays === 0 && this.#config.maxBackups === 0) return;
    const entries = fs.readdirSync(path.dirname(this.#file));
    for (const old of expiredBackups(this.#file, entries, this.#config, nowMs)) fs.rmSync(old, { force: true });
  }
}

const SAMPLE_FIRST = 100;
const SAMPLE_THEREAFTER = 100;

/** Limits repeated lines per second: the first ones pass, then every hundredth. */
class Sampler {
  readonly #counts = new Map<string, { second: number; count: number }>();

  admits(level: LogLevel, message: string, nowMs: number): boolean {
    const key = `${level} ${message}`;
    const second = Math.floor(nowMs / 1000);
    let state = this.#counts.get(key);
    if (!state || state.second !== second) {
      // Most messages are constants, but some contain numbers, so bound the map.
      if (!state && this.#counts.size >= 4096) this.#counts.clear();
      state = { second, count: 0 };
      this.#counts.set(key, state);
    }
    state.count++;
    return state.count <= SAMPLE_FIRST || (state.count - SAMPLE_FIRST) % SAMPLE_THEREAFTER === 0;
  }
}

/** Drift between the monotonic and the wall clock above which {@link PreciseTime} resynchronizes. */
const CLOCK_DRIFT_MS = 5;

/** Wall-clock time with sub-millisecond resolution, which is monotonic unless the wall clock is changed. */
class PreciseTime {
  readonly #clock: Clock;
  #offsetMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#offsetMs = clock.nowMs() - clock.monotonicMs();
  }

  now(): number {
    const wallMs = this.#clock.nowMs();
    const preciseMs = this.#clock.monotonicMs() + this.#offsetMs;
    if (Math.abs(preciseMs - wallMs) <= CLOCK_DRIFT_MS) return preciseMs;
    this.#offsetMs += wallMs - preciseMs;
    return wallMs;
  }
}

/** Returns the caller of the log method as `folder/file.ts:12`. */
function callerOf(skip: (...args: never[]) => unknown): string {
  const limit = Error.stackTraceLimit;
  Error.stackTraceLimit = 1;
  const holder: { stack?: string } = {};
  Error.captureStackTrace(holder, skip);
  Error.stackTraceLimit = limit;
  const match = /\(?(?:file:\/\/)?([^()\s]+?):(\d+):\d+\)?$/m.exec(holder.stack ?? "");
  if (!match) return "unknown";
  const parts = (match[1] as string).split("/");
  return `${parts.slice(-2).join("/")}:${match[2]}`;
}

export interface ZapLoggerOptions {
  readonly level: LogLevel;
  readonly sinks: readonly LogSink[];
  readonly clock: Clock;
  readonly encoder?: (entry: LogEntry) => string;
}

export class ZapLogger implements Logger {
  readonly #options: ZapLoggerOptions;
  readonly #threshold: number;
  readonly #name: string | undefined;
  readonly #sampler: Sampler;
  readonly #time: PreciseTime;

  constructor(options: ZapLoggerOptions, name?: string, parent?: ZapLogger) {
    this.#options = options;
    this.#threshold = severity[options.level];
    this.#name = name;
    this.#sampler = parent ? parent.#sampler : new Sampler();
    this.#time = parent ? parent.#time : new PreciseTime(options.clock);
    for (const sink of parent ? [] : options.sinks)
      sink.onDropped = (lines) => this.error("dropped log lines because their reader did not keep up", { lines });
  }

  get isInfoEnabled(): boolean {
    return severity.info >= this.#threshold;
  }

  get isDebugEnabled(): boolean {
    return this.#threshold <= severity.debug;
  }

  named(name: string): ZapLogger {
    return new ZapLogger(this.#options, name, this);
  }

  debug(message: string, fields?: LogFields): void {
    this.#write("debug", message, fields, this.debug);
  }

  info(message: string, fields?: LogFields): void {
    this.#write("info", message, fields, this.info);
  }

  warn(message: string, fields?: LogFields): void {
    this.#write("warn", message, fields, this.warn);
  }

  error(message: string, fields?: LogFields): void {
    this.#write("error", message, fields, this.error);
  }

  /** Writes the line only; the caller ends the process with code 1. */
  fatal(message: string, fields?: LogFields): void {
    this.#write("fatal", message, fields, this.fatal);
  }

  #write(level: LogLevel, message: string, fields: LogFields | undefined, skip: Logger["info"]): void {
    if (severity[level] < this.#threshold) return;
    const { sinks, encoder = encodeJson } = this.#options;
    const timeMs = this.#time.now();
    if (level !== "fatal" && !this.#sampler.admits(level, message, timeMs)) return;
    const line = encoder({ level, timeMs, name: this.#name, caller: callerOf(skip), message, fields });
    for (const sink of sinks) sink.write(line);
  }

  close(): void {
    for (const sink of this.#options.sinks) sink.close();
  }
}

/** Returns a logger for the proxies, and for the server until its flags are known. */
export function stderrLogger(level: LogLevel, clock: Clock): ZapLogger {
  return new ZapLogger({ level, sinks: [standardSink(2, clock)], clock });
}

const ROTATION_NEEDS_ONE_FILE = "--log-outputs requires a single file path when --log-rotate-config-json is defined";

/** Opens the outputs of `--log-outputs`. Throws etcd's error text for invalid settings. */
export function openLogger(flags: FlagSet, clock: Clock): ZapLogger {
  const logger = flags.text("logger");
  if (logger === "capnslog") throw new Error("--logger=capnslog is removed in v3.5");
  if (logger !== "zap") throw new Error(`unknown logger option ${JSON.stringify(logger)}`);
  const outputs = flags.list("log-outputs").length === 0 ? ["default"] : flags.list("log-outputs");
  if (outputs.length > 1 && outputs.includes("default")) {
    throw new Error('multi logoutput for "default" is not supported yet');
  }
  const format = flags.text("log-format") || "json";
  if (format !== "json" && format !== "console") {
    throw new Error(`unknown log format: ${format}, supported values json, console`);
  }
  const standard = new Set(["default", "stderr", "stdout"]);
  const files = outputs.filter((output) => !standard.has(output));
  let rotation: RotationConfig | undefined;
  if (flags.bool("enable-log-rotation")) {
    const hasNoFile = outputs.length === 1 && files.length === 0 && flags.text("audit-log") === "";
    if (hasNoFile || files.length > 1) throw new Error(ROTATION_NEEDS_ONE_FILE);
    rotation = parseRotationConfig(flags.text("log-rotation-config-json"));
  }
  if (outputs.includes("systemd/journal")) {
    throw new Error("can't find journal (dial unixgram: the native journal protocol is not supported)");
  }
  const level = parseLogLevel(flags.text("log-level"));
  if (!level) throw new SetupError(`panic: unrecognized level: ${JSON.stringify(flags.text("log-level"))}`, 2);
  const sinks: LogSink[] = [];
  if (!outputs.includes("/dev/null")) {
    if (outputs.includes("default") || outputs.includes("stderr")) sinks.push(standardSink(2, clock));
    if (outputs.includes("stdout")) sinks.push(standardSink(1, clock));
    for (const file of files.toSorted()) {
      try {
        sinks.push(rotation ? new RotatingFileSink(file, rotation, clock) : fileSink(file, 0o666, clock));
      } catch (error) {
        for (const sink of sinks) sink.close();
        throw new Error(`open sink "${file}": ${fileErrorText("open", file, error)}`);
      }
    }
  }
  return new ZapLogger({ level, sinks, clock, encoder: format === "console" ? encodeConsole : encodeJson });
}
