/** Reads `--config-file`: matches its keys to flags as etcd does, and reports those that match none. */
import { decodeText, FileTooLargeError, readSmallFile, TextError } from "@etcd-ts/client/text";
import { parseYaml, type YamlNode } from "@etcd-ts/formats/yaml";
import { fileErrorText } from "../lib/go-errors.ts";
import type { LogFields } from "../lib/log.ts";
import { flagsAndAliases } from "./flags.ts";
import { CONFIG_FILE_BYTES_MAX } from "./limits.ts";
import { flagsMeantBy, placeOf, wouldRestrict } from "./misplaced-keys.ts";
import { ConfigError, type FlagSet, flagsFromFile, isTextInFile, unmarshalError } from "./parse.ts";

/** The flags by their key, with a dot between section and key. */
const specByKey = new Map(
  flagsAndAliases.flatMap((spec) => (spec.fileKey === null ? [] : [[spec.fileKey ?? spec.name, spec] as const])),
);
const sections = new Set([...specByKey.keys()].flatMap((key) => (key.includes(".") ? key.split(".", 1) : [])));

/** A key that matches no flag, with the keys around it. */
interface UnknownKey {
  readonly path: readonly string[];
  readonly node: YamlNode;
}

/** Returns the key and all keys below it, as those of a section with a misspelt name. */
function withInnerKeys({ path, node }: UnknownKey): UnknownKey[] {
  const { value } = node;
  if (Array.isArray(value)) {
    const maps = value.filter((item) => item.value instanceof Map);
    return [{ path, node }, ...maps.flatMap((item) => withInnerKeys({ path, node: item }))];
  }
  if (!(value instanceof Map)) return [{ path, node }];
  return [...value].flatMap(([key, inner]) => withInnerKeys({ path: [...path, key], node: inner }));
}

/** Throws if the member would be less protected than the file intends. */
function refuseLostRestrictions(unknown: UnknownKey, flags: FlagSet, where: (line: number) => string): void {
  for (const { path, node } of withInnerKeys(unknown)) {
    const specs = flagsMeantBy(path);
    const [spec] = specs;
    if (!spec || !wouldRestrict(spec, node, flags)) continue;
    // Shared settings have done their job if a section has taken them, even with a value of its own.
    const isShared = unknown.node.hasAnchor && unknown.node.value instanceof Map;
    if (isShared && specs.some(({ name }) => flags.isSet(name))) continue;
    const problem = `${path.join(".")} would restrict access, but has no effect in this place`;
    throw new ConfigError(`${problem}: ${placeOf(spec)}${where(node.line)}`);
  }
}

/** Returns a value as JSON would have it, without the content of maps and inner lists, which no flag accepts. */
function plainValue({ value, source, line }: YamlNode, isText: boolean, isItem = false): unknown {
  if (value instanceof Map) return {};
  if (Array.isArray(value)) return isItem ? [] : value.map((item) => plainValue(item, isText, true));
  if (!isText || value === null || typeof value === "string") return value;
  // etcd refuses every number as text. Accepted here are those that can mean only one text.
  if (typeof value === "number" && String(value) !== source) {
    throw new TextError(line, `${source} is a number where text is expected; put it in quotes`);
  }
  return source;
}

function settingsOf(root: YamlNode, path: string, warn: (message: string, fields: LogFields) => void): FlagSet {
  const lines = new Map<string, number>();
  const where = (line: number | undefined): string => ` (${path}, line ${line})`;
  const unknownKeys: UnknownKey[] = [];
  const collect = (map: Map<string, YamlNode>, section: string, into: Record<string, unknown>) => {
    // Go matches keys without regard to case, in sorted order.
    for (const [written, node] of [...map].sort(([a], [b]) => (a < b ? -1 : 1))) {
      const name = written.toLowerCase();
      const key = section + name;
      const spec = name.includes(".") ? undefined : specByKey.get(key);
      const { value, line } = node;
      if (spec) {
        if (value !== null) into[name] = plainValue(node, isTextInFile(spec));
        lines.set(key, line);
      } else if (!sections.has(key)) {
        const keyPath = [...section.split(".").filter(Boolean), written];
        unknownKeys.push({ path: keyPath, node });
        const [meant] = flagsMeantBy(keyPath);
        // A key that only holds an anchor is the usual way to share settings.
        if (node.hasAnchor && !meant) continue;
        warn("ignored unknown key in config file", {
          path,
          line,
          key: section + written,
          advice: meant && placeOf(meant),
        });
      } else if (value instanceof Map) {
        into[name] = collect(value, `${key}.`, { ...(into[name] as object | undefined) });
      } else if (value !== null) {
        const type = key.endsWith("-security") ? "embed.securityConfig" : "struct";
        throw unmarshalError(value, `struct field configYAML.configJSON.${key} of type ${type}${where(line)}`);
      }
    }
    return into;
  };
  if (root.value instanceof Map) {
    const flags = flagsFromFile(collect(root.value, "", {}), (key) => where(lines.get(key)));
    for (const unknown of unknownKeys) refuseLostRestrictions(unknown, flags, where);
    return flags;
  }
  if (root.value === null) {
    warn("config file has no settings; using the defaults", { path, reason: "the file is empty" });
    return flagsFromFile({});
  }
  const expected = "; each setting must be written as `key: value`";
  throw unmarshalError(root.value, `value of type embed.configYAML${where(root.line)}${expected}`);
}

/** Throws ConfigError or SetupError, with etcd's text followed by file and line. */
export function loadConfigFile(path: string, warn: (message: string, fields: LogFields) => void): FlagSet {
  let bytes: Uint8Array;
  try {
    bytes = readSmallFile(path, CONFIG_FILE_BYTES_MAX);
  } catch (error) {
    if (error instanceof FileTooLargeError) throw new ConfigError(`read ${path}: ${error.message}`);
    const operation = (error as NodeJS.ErrnoException).code === "EISDIR" ? "read" : "open";
    throw new ConfigError(fileErrorText(operation, path, error));
  }
  try {
    const root = parseYaml(decodeText(bytes), (line, reason) =>
      warn("ignored part of config file", { path, line, reason }),
    );
    return settingsOf(root, path, warn);
  } catch (error) {
    if (!(error instanceof TextError)) throw error;
    throw new ConfigError(`error converting YAML to JSON: yaml: ${error.message} (${path})`);
  }
}
