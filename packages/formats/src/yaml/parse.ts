/**
 * Reads the first document of a YAML text as etcd's parser (go-yaml v2) does: YAML 1.1 scalars, merge keys, and no
 * rule for the indentation inside brackets and quotes. The `yaml` package parses the syntax, which is that of 1.2.
 */
import { TextError } from "@etcd-ts/client/text";
import { Composer, isAlias, isMap, isScalar, Lexer, LineCounter, type ParsedNode, Parser, type Scalar } from "yaml";
import { CONFIG_NESTING_MAX, CONFIG_VALUES_MAX } from "./limits.ts";

export interface YamlNode {
  /** For a value in a map, the line of its key. */
  readonly line: number;
  readonly value: null | boolean | number | string | YamlNode[] | Map<string, YamlNode>;
  /** A scalar as written, without quotes. */
  readonly source?: string;
  readonly hasAnchor?: boolean;
}

type Warn = (line: number, message: string) => void;

/** The text may be valid YAML. The message quotes none of it. */
export class YamlLimitError extends TextError {}

const TOO_MANY_VALUES = `more than the limit of ${CONFIG_VALUES_MAX} values, with aliases expanded`;
/** A marker, the scalar and its punctuation. Counting these stops a long text before it is composed. */
const LEXEMES_PER_VALUE = 4;

const TRUE = /^(?:y|Y|yes|Yes|YES|true|True|TRUE|on|On|ON)$/;
const FALSE = /^(?:n|N|no|No|NO|false|False|FALSE|off|Off|OFF)$/;
const NULL = /^(?:|~|null|Null|NULL)$/;
const INTEGER = /^([-+]?)(?:0([0-7]+)|(0x[\da-f]+|0o[0-7]+|0b[01]+))$/i;
const DECIMAL = /^[-+]?(?:\.\d+|\d+(?:\.\d*)?)(?:e[-+]?\d+)?$/i;

function scalarValue({ source = "", type, tag }: Scalar): YamlNode["value"] {
  if (tag === "tag:yaml.org,2002:binary") return Buffer.from(source, "base64").toString();
  const isResolved = tag === undefined ? type === "PLAIN" : /^tag:yaml\.org,2002:(?:bool|int|float|null)$/.test(tag);
  if (!isResolved) return source;
  if (NULL.test(source)) return null;
  if (TRUE.test(source) || FALSE.test(source)) return TRUE.test(source);
  const digits = source.startsWith("_") ? "" : source.replaceAll("_", "");
  const [, sign, octal, prefixed] = INTEGER.exec(digits) ?? [];
  if (sign !== undefined) return (sign === "-" ? -1 : 1) * Number(prefixed ?? `0o${octal}`);
  return DECIMAL.test(digits) ? Number(digits) : source;
}

/** Indents the further lines of bracketed and quoted values beyond their first, as YAML 1.2 demands. */
function indentContinuations(text: string): string {
  const opening = /^ *(?:- +)*(?:[\w"'<][^\s:]*:[ \t]+)?(?:[&!]\S*[ \t]+)?(?=["'[{])/gm;
  const token = /"(?:[^"\\]|\\.)*"?|'[^']*'?|#[^\n]*|[[\]{}]|[^\s"'[\]{},:][^\n[\]{},:#]*/gs;
  let result = "";
  let done = 0;
  for (let start = opening.exec(text); start; start = opening.exec(text)) {
    const from = opening.lastIndex;
    token.lastIndex = from;
    let depth = 0;
    do {
      const [found] = token.exec(text) ?? [];
      if (found === undefined) return result + text.slice(done);
      if ("[{".includes(found)) depth++;
      else if ("]}".includes(found)) depth--;
    } while (depth > 0);
    const indent = " ".repeat(Math.min(start[0].length, CONFIG_NESTING_MAX) + 1);
    result += text.slice(done, from) + text.slice(from, token.lastIndex).replace(/\n(?!\n)/g, `\n${indent}`);
    done = opening.lastIndex = token.lastIndex;
  }
  return result + text.slice(done);
}

/** Parses up to the end of the first document. Checks the nesting on the way, because composing is recursive. */
function parseSyntax(text: string) {
  const lines = new LineCounter();
  lines.addNewLine(0);
  const lineAt = (offset: number): number => lines.linePos(offset).line;
  const parser = new Parser(lines.addNewLine);
  let end = text.length;
  let lexemes = 0;
  function* tokens() {
    for (const lexeme of new Lexer().lex(text)) {
      if (/^[^\s#]/.test(lexeme) && ++lexemes > LEXEMES_PER_VALUE * CONFIG_VALUES_MAX) {
        throw new YamlLimitError(lineAt(parser.offset), TOO_MANY_VALUES);
      }
      for (const token of parser.next(lexeme)) {
        yield token;
        // The composer would turn each further error into an Error with a stack.
        if (token.type !== "document" && token.type !== "error") continue;
        end = parser.offset;
        return;
      }
      // The stack also holds the document and the current scalar.
      if (parser.stack.length > CONFIG_NESTING_MAX + 2) {
        throw new YamlLimitError(lineAt(parser.offset), `nested deeper than the limit of ${CONFIG_NESTING_MAX} levels`);
      }
    }
    yield* parser.end();
  }
  const [document] = new Composer({ schema: "failsafe", uniqueKeys: false }).compose(tokens(), true, text.length);
  // go-yaml accepts a comment directly after a quote or bracket.
  const error = document?.errors.find(({ message }) => !message.startsWith("Comments must be separated"));
  return { root: document?.contents ?? null, error, lineAt, end, rest: text.slice(end) };
}

/** Converts parsed nodes. An alias shares the value of its anchor, so nothing is copied but merged keys. */
class Converter {
  readonly #lineAt: (offset: number) => number;
  readonly #warn: Warn;
  /** Undefined while the anchor's own value is converted. */
  readonly #anchors = new Map<string, { readonly node: YamlNode; readonly values: number } | undefined>();
  #values = 0;

  constructor(lineAt: (offset: number) => number, warn: Warn) {
    this.#lineAt = lineAt;
    this.#warn = warn;
  }

  convert(node: ParsedNode | null, lineIfEmpty: number): YamlNode {
    if (node === null) return { line: lineIfEmpty, value: null };
    const line = this.#lineAt(node.range[0]);
    if (isAlias(node)) {
      const anchor = this.#anchors.get(node.source);
      if (anchor) {
        this.#count(anchor.values, line);
        return anchor.node;
      }
      const isOpen = this.#anchors.has(node.source);
      const name = `anchor '${node.source}'`;
      throw new TextError(line, isOpen ? `${name} value contains itself` : `unknown ${name} referenced`);
    }
    const before = this.#values;
    this.#count(1, line);
    if (node.anchor) this.#anchors.set(node.anchor, undefined);
    let converted: YamlNode;
    if (isScalar(node)) converted = { line, value: scalarValue(node), source: node.source };
    else if (isMap(node)) converted = { line, value: this.#map(node.items, line) };
    else converted = { line, value: node.items.map((item) => this.convert(item, line)) };
    if (!node.anchor) return converted;
    this.#anchors.set(node.anchor, { node: converted, values: this.#values - before });
    return { ...converted, hasAnchor: true };
  }

  #count(values: number, line: number): void {
    this.#values += values;
    if (this.#values <= CONFIG_VALUES_MAX) return;
    throw new YamlLimitError(line, TOO_MANY_VALUES);
  }

  /** Applies the pairs in order. As in go-yaml v2, and against the specification, `<<` overrides the keys above it. */
  #map(pairs: readonly { key: ParsedNode; value: ParsedNode | null }[], mapLine: number): Map<string, YamlNode> {
    const map = new Map<string, YamlNode>();
    const written = new Set<string>();
    const set = (key: string, node: YamlNode, line: number): void => {
      const old = map.get(key);
      if (written.delete(key)) this.#warn(line, `${JSON.stringify(key)} overrides the same key in line ${old?.line}`);
      map.set(key, node);
    };
    for (const pair of pairs) {
      const { source: key, line } = this.convert(pair.key, mapLine);
      if (key === undefined)
        throw new TextError(line, "invalid map key: a list or map, such as an unfilled {{template}}");
      if (/^\/[/*].*"/s.test(key))
        throw new TextError(line, "a comment must start with #; this one hides the next key");
      const node = this.convert(pair.value, line);
      if (key !== "<<" || (pair.key as Scalar).type !== "PLAIN") {
        set(key, { ...node, line }, line);
        written.add(key);
        continue;
      }
      for (const { value } of Array.isArray(node.value) ? node.value.toReversed() : [node]) {
        if (!(value instanceof Map))
          throw new TextError(line, "map merge requires map or sequence of maps as the value");
        for (const [name, merged] of value) set(name, merged, line);
      }
    }
    return map;
  }
}

/** Names what pasting from a web page has left in a line. The line itself is not shown, as it may hold a password. */
function pastingMistake(line: string): string | undefined {
  if (line.startsWith("```")) return "a Markdown fence is not YAML; remove it";
  return line.includes("\u00a0") ? "a no-break space (U+00A0) stands for a blank; replace it" : undefined;
}

/** `warn` receives what etcd drops in silence: overridden keys and further documents. @throws TextError */
export function parseYaml(given: string, warn: Warn): YamlNode {
  const text = given.replaceAll("\r", "\n");
  const control = text.search(/[^\P{Cc}\t\n\x85]/u);
  if (control >= 0)
    throw new TextError(text.slice(0, control).split("\n").length, "control characters are not allowed");
  let parsed = parseSyntax(text);
  if (parsed.error) {
    const indented = indentContinuations(text);
    if (indented !== text) parsed = parseSyntax(indented);
  }
  const { root, error, lineAt, end, rest } = parsed;
  if (error) {
    const line = lineAt(error.pos[0]);
    throw new TextError(line, pastingMistake(text.split("\n", line).at(-1) ?? "") ?? error.message);
  }
  if (/^[ \t]*(?!(?:---|\.\.\.)[ \t]*(?:#|$))[^\s#]/m.test(rest)) {
    warn(lineAt(end), "only the first YAML document is read");
  }
  return new Converter(lineAt, warn).convert(root, 1);
}
