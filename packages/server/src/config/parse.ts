/**
 * Combines command line, environment and config file by etcd's precedence. With a config file, the other two are
 * ignored. Otherwise flags apply first, then variables for flags that are not set; setting both is a fatal error.
 */
import { parseBool, parseInt64, parseUint32, parseUint64, saturate } from "@etcd-ts/formats/go/strconv";
import { hideSecret, hideSecretArguments } from "@etcd-ts/formats/secrets";
import { parseGoDuration } from "../lib/go-format.ts";
import type { LogFields } from "../lib/log.ts";
import { gateNames } from "./feature-gates.ts";
import { envName, type FlagSpec, flagsAndAliases } from "./flags.ts";
import { parseEtcdUrls } from "../lib/net/listen-url.ts";

export type FlagValue = string | boolean | number | readonly string[];

/** An error that the process prints to standard error instead of its log, before it exits. */
export class SetupError extends Error {
  override readonly name = "SetupError";
  readonly exitCode: number;

  constructor(message: string, exitCode = 1) {
    super(message);
    this.exitCode = exitCode;
  }
}

/** The command line is malformed: the message is followed by the usage, and the exit code is 2. */
export class UsageError extends Error {
  override readonly name = "UsageError";
}

/** The configuration is invalid: the process logs `failed to verify flags` and exits with 1. */
export class ConfigError extends Error {
  override readonly name = "ConfigError";
}

const specByName: ReadonlyMap<string, FlagSpec> = new Map(flagsAndAliases.map((spec) => [spec.name, spec]));

/** Returns the result of `parse`, or throws the short form of its error that Go's flag package prints. */
function withShortError<T>(parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    throw new Error((error as Error).message.endsWith("value out of range") ? "value out of range" : "parse error");
  }
}

/** Normalizes one pair of `--feature-gates` to `Name=true` or `Name=false`. */
function parseGate(pair: string): string {
  const [name = "", value] = pair.split(/=(.*)/s).map((part) => part.trim());
  if (value === undefined) throw new Error(`missing bool value for ${name}`);
  let isEnabled: boolean;
  try {
    isEnabled = parseBool(value);
  } catch (error) {
    throw new Error(`invalid value of ${name}=${value}, err: ${(error as Error).message}`);
  }
  if (!gateNames.includes(name)) throw new Error(`unrecognized feature gate: ${name}`);
  return `${name}=${isEnabled}`;
}

/** Parses the value of a flag. Throws an Error with Go's message. */
function parseFlagValue(spec: FlagSpec, text: string): FlagValue {
  switch (spec.kind) {
    case "string":
    case "ignored":
      return text;
    case "bool":
      return withShortError(() => parseBool(text));
    case "int":
    case "int64":
      return saturate(withShortError(() => parseInt64(text, 0)));
    case "uint":
    case "uint64":
      return saturate(withShortError(() => parseUint64(text, 0)));
    case "uint32":
      return Number(parseUint32(text));
    case "duration":
      return withShortError(() => parseGoDuration(text));
    case "urls":
      return text === "" ? [] : parseEtcdUrls(text);
    case "cors":
      return text === "*" || text === "" ? [text] : parseEtcdUrls(text);
    case "strings":
      return text === "" ? [] : text.split(",");
    case "uniqueStrings":
      return [...new Set(text.split(",").map((part) => part.trim()))].sort();
    case "gates":
      return text.split(",").filter(Boolean).map(parseGate);
    case "enum":
      if (!spec.choices?.includes(text)) throw new Error("invalid value");
      return text;
  }
}

/** Flag values by name, and which of them were set explicitly. */
export class FlagSet {
  /** Some of etcd's defaults differ between a config file and the command line. */
  readonly isFromFile: boolean;
  readonly #values = new Map<string, FlagValue>();
  readonly #set = new Set<string>();

  constructor({ isFromFile = false } = {}) {
    this.isFromFile = isFromFile;
    for (const spec of flagsAndAliases) this.#values.set(spec.name, parseFlagValue(spec, spec.default));
  }

  set(name: string, value: FlagValue): void {
    this.#values.set(name, value);
    this.#set.add(name);
  }

  /** Like {@link set}, but the flag does not count as set. */
  setImplicitly(name: string, value: FlagValue): void {
    this.#values.set(name, value);
  }

  isSet(name: string): boolean {
    return this.#set.has(name);
  }

  explicitNames(): readonly string[] {
    return [...this.#set];
  }

  get(name: string): FlagValue {
    const value = this.#values.get(name);
    if (value === undefined) throw new Error(`no such flag: ${name}`);
    return value;
  }

  text(name: string): string {
    return String(this.get(name));
  }

  bool(name: string): boolean {
    return this.get(name) === true;
  }

  number(name: string): number {
    return Number(this.get(name));
  }

  list(name: string): readonly string[] {
    const value = this.get(name);
    return Array.isArray(value) ? (value as readonly string[]) : [];
  }
}

/**
 * Parses like Go's flag package: one or two dashes, `-x v` or `-x=v`, booleans only with `=`. Stops at the first word
 * that is not a flag; `rest` holds that word and all later ones.
 */
export function parseArguments(args: readonly string[]): { flags: FlagSet; isHelp: boolean; rest: string[] } {
  const flags = new FlagSet();
  const rest = [...args];
  while (rest[0]?.startsWith("-") && rest[0] !== "-") {
    const word = rest.shift() as string;
    if (word === "--") break;
    const [name = "", inlineValue] = word.replace(/^--?/, "").split(/=(.*)/s);
    if (name === "" || name.startsWith("-")) throw new UsageError(`bad flag syntax: ${hideSecretArguments([word])[0]}`);
    const spec = specByName.get(name);
    if (!spec) {
      if (name === "help" || name === "h") return { flags, isHelp: true, rest: [] };
      throw new UsageError(`flag provided but not defined: -${name}`);
    }
    const value = inlineValue ?? (spec.kind === "bool" || spec.kind === "ignored" ? "true" : rest.shift());
    if (value === undefined) throw new UsageError(`flag needs an argument: -${name}`);
    try {
      // Repeated --feature-gates accumulate.
      flags.set(name, parseFlagValue(spec, spec.kind === "gates" ? [...flags.list(name), value].join(",") : value));
    } catch (error) {
      const reason = (error as Error).message;
      const quoted = JSON.stringify(value);
      throw new UsageError(
        spec.kind === "bool"
          ? `invalid boolean value ${quoted} for -${name}: ${reason}`
          : `invalid value ${quoted} for flag -${name}: ${reason}`,
      );
    }
  }
  return { flags, isHelp: false, rest };
}

const SHADOWED =
  "conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag))";

/**
 * Applies variables to unset flags. Like etcd, continues after an invalid value and throws the last error at the end.
 * If a flag and its variable are both set, calls `log` with the level `fatal`, which must end the startup.
 */
export function applyEnvironment(
  flags: FlagSet,
  environment: Readonly<Record<string, string | undefined>>,
  log: (level: "info" | "warn" | "fatal", message: string, fields: LogFields) => void,
): void {
  const given = new Set(flags.explicitNames().map(envName));
  const used = new Set<string>();
  let failure: ConfigError | undefined;
  const version = environment["ETCD_VERSION"];
  if (version) log("warn", "cannot set special environment variable", { key: "ETCD_VERSION", value: version });
  for (const spec of flagsAndAliases.toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
    const key = envName(spec.name);
    const value = environment[key];
    if (given.has(key) || !value || key === "ETCD_VERSION") continue;
    used.add(key);
    try {
      flags.set(spec.name, parseFlagValue(spec, value));
    } catch (error) {
      failure = new ConfigError(`invalid value ${JSON.stringify(value)} for ${key}: ${(error as Error).message}`);
      continue;
    }
    const fields = { "variable-name": key, "variable-value": hideSecret(key, value) };
    log("info", "recognized and used environment variable", fields);
  }
  for (const [key, value] of Object.entries(environment)) {
    if (value === undefined || used.has(key) || key === "ETCD_VERSION" || !key.startsWith("ETCD_")) continue;
    if (given.has(key)) log("fatal", SHADOWED, { "environment-variable": key });
    else
      log("warn", "unrecognized environment variable", { "environment-variable": `${key}=${hideSecret(key, value)}` });
  }
  if (failure) throw failure;
}

/** Returns whether this list is written as one comma-separated string in a config file. */
function isStringList({ kind, name }: FlagSpec): boolean {
  return kind === "urls" || kind === "cors" || name === "host-whitelist";
}

/** Returns the Go type that etcd uses to decode this flag from a config file. */
function goTypeOf(spec: FlagSpec): string {
  const { kind } = spec;
  if (isStringList(spec) || kind === "enum" || kind === "gates") return "string";
  if (kind === "strings" || kind === "uniqueStrings") return "[]string";
  return kind === "duration" ? "time.Duration" : kind;
}

/** Returns whether a config file gives this flag as text, or as a list of texts. */
export const isTextInFile = (spec: FlagSpec): boolean => goTypeOf(spec).endsWith("string");

/** Returns Go's error for a value of the wrong type. `target` names the Go field or value. */
export function unmarshalError(value: unknown, target: string): ConfigError {
  const type = Array.isArray(value) ? "array" : typeof value === "boolean" ? "bool" : typeof value;
  const shown = type === "number" && /(?:int\d*|Duration)$/.test(target) ? `number ${value}` : type;
  return new ConfigError(
    `error unmarshaling JSON: while decoding JSON: json: cannot unmarshal ${shown} into Go ${target}`,
  );
}

function typeError(value: unknown, spec: FlagSpec, goType = goTypeOf(spec)): ConfigError {
  const field = `${isStringList(spec) ? "configJSON" : "Config"}.${spec.fileKey ?? spec.name}`;
  return unmarshalError(value, `struct field configYAML.${field} of type ${goType}`);
}

function fileValue(spec: FlagSpec, value: unknown): FlagValue {
  switch (goTypeOf(spec)) {
    case "bool":
      if (typeof value !== "boolean") throw typeError(value, spec);
      return value;
    case "[]string":
      if (!Array.isArray(value)) throw typeError(value, spec);
      return value.map((item: unknown) => {
        if (typeof item === "object" && item !== null) throw typeError(item, spec, "string");
        return String(item ?? "");
      });
    case "string":
      if (typeof value === "object") throw typeError(value, spec);
      return parseFileText(spec, String(value));
    default:
      if (typeof value !== "number" || !Number.isInteger(value) || (spec.kind.startsWith("uint") && value < 0)) {
        throw typeError(value, spec);
      }
      return spec.kind === "duration" ? value / 1e6 : value;
  }
}

/** Parses a string in a config file. As in etcd, the handling of an invalid value depends on the setting. */
function parseFileText(spec: FlagSpec, text: string): FlagValue {
  const { name, kind } = spec;
  try {
    return parseFlagValue(spec, text);
  } catch (error) {
    const reason = (error as Error).message;
    if (name === "v2-deprecation" || (name === "initial-cluster-state" && text === "")) return spec.default;
    if (name === "initial-cluster-state") throw new ConfigError(`unexpected clusterState ${JSON.stringify(text)}`);
    if (kind === "gates") throw new ConfigError(reason);
    const setting = settingNames[name] ?? (kind === "enum" ? `${name} flag` : name);
    throw new SetupError(`unexpected error setting up ${setting}: ${reason}`);
  }
}

/** Names that etcd's error messages use for these settings. The second is etcd's mistake; scripts may match it. */
const settingNames: Readonly<Record<string, string>> = {
  proxy: "proxyFlag",
  "advertise-client-urls": "advertise-peer-urls",
};

/** Flags whose default is empty if the values come from a config file. */
const EMPTY_IN_FILE = ["auto-compaction-mode", "auto-compaction-retention", "tls-min-version"];

/**
 * Converts the parsed content of a config file; other flags keep their defaults. Throws ConfigError for values that
 * cannot be decoded, and SetupError for errors that etcd reports outside its log. `where` returns the
 * position of a key, which is appended to these errors.
 */
export function flagsFromFile(content: unknown, where: (key: string) => string = () => ""): FlagSet {
  const flags = new FlagSet({ isFromFile: true });
  for (const name of EMPTY_IN_FILE) flags.setImplicitly(name, "");
  for (const spec of flagsAndAliases) {
    if (spec.fileKey === null) continue;
    let value: unknown = content;
    for (const step of (spec.fileKey ?? spec.name).split(".")) {
      value =
        typeof value === "object" && value !== null ? (value as Readonly<Record<string, unknown>>)[step] : undefined;
    }
    if (value === undefined || value === null) continue;
    // An empty string keeps the default of a comma-separated list.
    if (value === "" && isStringList(spec)) continue;
    try {
      flags.set(spec.name, fileValue(spec, value));
    } catch (error) {
      (error as Error).message += where(spec.fileKey ?? spec.name);
      throw error;
    }
  }
  return flags;
}
