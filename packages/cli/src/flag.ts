// Flags: commander options that parse their values as Go's pflag does.
import { Option } from "commander";
import { toBytes } from "@etcd-ts/formats/go/bytes";
import {
  ParseError,
  parseBool,
  parseDuration,
  parseInt64,
  parseUint32,
  parseUint64,
} from "@etcd-ts/formats/go/strconv";

/** For each type: its name in pflag's help, its zero value as text, and its parser. */
const types = {
  bool: { label: "", zero: "false", parse: parseBool },
  string: { label: " string", zero: "", parse: (text: string) => text },
  strings: { label: " strings", zero: "", parse: parseCsv },
  duration: { label: " duration", zero: "0s", parse: parseDuration },
  int: { label: " int", zero: "0", parse: (text: string) => parseInt64(text, 0) },
  int64: { label: " int", zero: "0", parse: (text: string) => parseInt64(text, 0) },
  uint: { label: " uint", zero: "0", parse: (text: string) => parseUint64(text, 0) },
  uint32: { label: " uint32", zero: "0", parse: parseUint32 },
  uint64: { label: " uint", zero: "0", parse: (text: string) => parseUint64(text, 0) },
};

export type FlagType = keyof typeof types;
/** Integers and durations (in nanoseconds) are bigint. */
export type FlagValue = boolean | string | bigint | readonly string[];

export interface FlagOptions {
  readonly short?: string;
  /** A second long name. */
  readonly alias?: string;
  /** The default as text; `false`, `0`, `0s` or an empty text if omitted. */
  readonly default?: string;
  readonly isRequired?: boolean;
  /** Values to offer for completion. */
  readonly values?: readonly string[];
  /** The value is a path. */
  readonly isPath?: boolean;
  /** Not in etcd's own tool; help lists such flags in a separate section. */
  readonly isExtra?: boolean;
  /** Refuses an empty value. For a flag that protects something: the value is most often an unset variable. */
  readonly needsValue?: boolean;
  /** Refuses a second value, which otherwise replaces the first. For a flag that users may take for a list. */
  readonly isSingle?: boolean;
  /** The subcommands of its command accept it too, and must obey it. Flags of the program itself always are. */
  readonly isInherited?: boolean;
}

export const UNGROUPED = "Options";

export class Flag<Name extends string = string, Type extends FlagType = FlagType> extends Option {
  readonly type: Type;
  /** With its dashes. */
  readonly alias: string | undefined;
  /** The type name that the help prints after the flag's name. */
  readonly typeLabel: string;
  readonly defaultText: string;
  readonly isRequired: boolean;
  readonly values: readonly string[];
  readonly isPath: boolean;
  readonly isExtra: boolean;
  readonly needsValue: boolean;
  readonly isSingle: boolean;
  readonly isInherited: boolean;
  /** Heading under which the help on a terminal lists the flag. */
  group: string = UNGROUPED;

  constructor(type: Type, name: Name, usage: string, options: FlagOptions = {}) {
    super(`${options.short ? `-${options.short}, ` : ""}--${name}${type === "bool" ? "" : " <value>"}`, usage);
    this.type = type;
    this.alias = options.alias && `--${options.alias}`;
    this.typeLabel = types[type].label;
    // commander treats --no-x as the negation of --x; in pflag it is an ordinary flag.
    this.negate = false;
    this.defaultText = options.default ?? types[type].zero;
    this.isRequired = options.isRequired ?? false;
    this.values = options.values ?? [];
    this.isPath = options.isPath ?? false;
    this.isExtra = options.isExtra ?? false;
    this.needsValue = options.needsValue ?? false;
    this.isSingle = options.isSingle ?? false;
    this.isInherited = options.isInherited ?? false;
    this.default(types[type].parse(this.defaultText));
  }

  /** The key under which commander stores the value: the flag's own name. */
  override attributeName(): Name {
    return this.name() as Name;
  }

  /** @throws ParseError with Go's text */
  parse(text: string, previous: FlagValue | undefined): FlagValue {
    const value = types[this.type].parse(text);
    return Array.isArray(value) && Array.isArray(previous) ? [...previous, ...value] : value;
  }
}

const flagOf =
  <Type extends FlagType>(type: Type) =>
  <const Name extends string>(name: Name, usage: string, options?: FlagOptions): Flag<NoInfer<Name>, Type> =>
    new Flag(type, name, usage, options);

/** Constructors by type: `flag.bool("prefix", "Get keys with matching prefix")`. */
export const flag = {
  bool: flagOf("bool"),
  string: flagOf("string"),
  strings: flagOf("strings"),
  int: flagOf("int"),
  int64: flagOf("int64"),
  uint: flagOf("uint"),
  uint32: flagOf("uint32"),
  uint64: flagOf("uint64"),
  duration: flagOf("duration"),
} as const;

/** Lists flags under a heading of their own, in this order. */
export function inGroup<Grouped extends readonly Flag[]>(heading: string, ...flags: Grouped): Grouped {
  for (const each of flags) each.group = heading;
  return flags;
}

/** Parses one CSV record like Go's encoding/csv. */
function parseCsv(text: string): readonly string[] {
  if (text === "") return [];
  const bytesBefore = (index: number): number => toBytes(text.slice(0, index)).length;
  // Matches a quoted field, whose closing quote may be missing, or a plain field up to a comma or a quote.
  const field = /"((?:[^"]|"")*)("?)|[^",]*/y;
  const fields: string[] = [];
  for (;;) {
    const [plain, quoted, closing] = field.exec(text) as RegExpExecArray;
    const end = field.lastIndex;
    if (closing === "") throw csvError(bytesBefore(end) + 1, 'extraneous or missing " in quoted-field');
    fields.push(quoted?.replaceAll('""', '"') ?? plain);
    if (end === text.length) return fields;
    if (text[end] === ",") field.lastIndex++;
    else if (quoted === undefined) throw csvError(bytesBefore(end) + 1, 'bare " in non-quoted-field');
    else throw csvError(bytesBefore(end), 'extraneous or missing " in quoted-field');
  }
}

const csvError = (column: number, problem: string): ParseError =>
  new ParseError(`parse error on line 1, column ${column}: ${problem}`);
