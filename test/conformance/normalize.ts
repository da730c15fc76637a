/** Removes from an output what differs between two runs of etcd's own tools. Everything else is compared byte by byte. */
import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import type { Comparison, Rule, Volatile } from "./case.ts";
import { reduceHelp, reduceLogs } from "./messages.ts";
import type { Variables } from "./variables.ts";

const TABLE_RULE = /^\+-[-+]*\+$/m;

const VALUES: readonly (readonly [Volatile, RegExp, string])[] = [
  ["time", /(?<=took = )[\d.]+[nµums]\S*|(?<="took":")[^"]*|(?<=^"Took" : )\S+$/gm, "<time>"],
  ["term", /(?<="(?:raft_term|raftTerm)":|^"RaftTerm" : )\d+/gm, "<term>"],
  ["index", /(?<="raft(?:Applied)?Index":|^"Raft(?:Applied)?Index" : )\d+/gm, "<index>"],
  ["size", /(?<="(?:dbSize|dbSizeInUse|totalSize)":|^"(?:DB)?Size" : )\d+/gm, "<size>"],
  ["hash", /(?<="hash":|^"Hash" : )\d+|(?<=^(?:https?:\/\/)?<[\w.]+>, )\d+$/gm, "<hash>"],
  ["ttl", /remaining\(-?\d+s\)/g, "remaining(<ttl>s)"],
  ["version", /\b3\.5\.\d\d(?:\+\S+)?\b/g, "3.5.zz"],
  ["version", /\b3\.5\.\d\b/g, "3.5.z"],
  // The lines of `endpoint status`.
  ["index", /(B, (?:(?:true|false), ){2}\d+, )\d+, \d+, /g, "$1<index>, <index>, "],
  ["term", /(B, (?:(?:true|false), ){2})\d+/g, "$1<term>"],
  ["size", /, [\d.]+ [kMG]?B(?=, (?:true|false), )/g, ", <size>"],
  // The line of `snapshot status`.
  ["hash", /^[0-9a-f]{1,8}(?=, \d+, \d+, [\d.]+ [kMG]?B$)/gm, "<hash>"],
  ["size", /^(\S+, \d+, \d+, )[\d.]+ [kMG]?B$/gm, "$1<size>"],
  ["lease", /(?<=[^/\s]\/)[0-9a-f]{15,16}(?=\s|$|")/gm, "<lease>"],
  ["lease", /(?<=\blease )(?!00000)[0-9a-f]{16}\b|^(?!00000)[0-9a-f]{16}$/gm, "<lease>"],
];

const COLUMNS: Readonly<Record<string, readonly [Volatile, RegExp, string]>> = {
  TOOK: ["time", /\d/, "<time>"],
  HASH: ["hash", /[0-9a-f]/, "<hash>"],
  "DB SIZE": ["size", /\d [kMG]?B $/, "<size>"],
  "TOTAL SIZE": ["size", /\d [kMG]?B $/, "<size>"],
  "RAFT TERM": ["term", /^ *\d+ $/, "#"],
  "RAFT INDEX": ["index", /^ *\d+ $/, "#"],
  "RAFT APPLIED INDEX": ["index", /^ *\d+ $/, "#"],
};

const cellsOf = (row: string): string[] => row.split("|").slice(1, -1);
const sorted = (text: string, separator: string): string => text.split(separator).sort().join(separator);
const sortedLines = (text: string): string => text.replace(/^.*?(?=\n?$)/s, (lines) => sorted(lines, "\n"));

/** A table keeps its widths, unless a volatile value sets one. */
function normalizeTable(text: string, { exact = [], table }: Comparison, variables: Variables): string {
  const titles = cellsOf(/^\|.*/m.exec(text)?.[0] ?? "").map((title) => title.trim());
  const isLoose = table === "loose" || titles.includes("TOOK") || (titles.includes("HASH") && !exact.includes("hash"));
  const normalizeCell = (cell: string, i: number): string => {
    const [kind, pattern, placeholder] = COLUMNS[titles[i] ?? ""] ?? [];
    const shown = kind && !exact.includes(kind) && pattern?.test(cell) ? `${placeholder} `.padStart(cell.length) : cell;
    return isLoose ? ` ${shown.trim().replace(/ +/g, " ")} ` : shown;
  };
  const options = { keepsIds: exact.includes("ids"), keepsWidth: !isLoose };
  return text
    .replace(/^\+[-+]+\+$/gm, (rule) => (isLoose ? rule.replace(/-+/g, "-") : rule))
    .replace(
      /^\|.*\|$/gm,
      (row) => `|${cellsOf(variables.withPlaceholders(row, options)).map(normalizeCell).join("|")}|`,
    );
}

/** Members are listed by ID, which depends on their ports. The keys of a lease have no order at all. */
function inFixedOrder(output: string): string {
  const text = output
    .replace(/(?<=attached keys\(\[).*(?=\]\))/g, (keys) => sorted(keys, " "))
    .replace(/(?<="keys":\[)[^\]]*|(?<=^ETCD_INITIAL_CLUSTER=").*(?="$)/gm, (list) => sorted(list, ","))
    .replace(/(?:^(?:"Key" : |\|).*\n)+/gm, sortedLines)
    .replace(/(?<="members":\[\{).*(?=\}\])/g, (members) => sorted(members, "},{"))
    .replace(/^"ID" :.*(?=\n\n)/ms, (members) => sorted(members, "\n\n"));
  return /^(?:<\w+>|[0-9a-f]+), (?:un)?started, /m.test(text) ? sortedLines(text) : text;
}

export const applyRules = (text: string, rules: readonly Rule[] = []): string =>
  rules.reduce((result, [pattern, to, flags = "gm"]) => result.replace(new RegExp(pattern, flags), to), text);

function selectLines(output: string, { keep, unorder, sort, uniq }: Comparison): string {
  let text = keep ? output.replace(/(.*)\n?/g, (all, line) => (line !== "" && line.match(keep) ? all : "")) : output;
  if (unorder) text = inFixedOrder(text);
  if (sort) text = sortedLines(text);
  return uniq ? text.replace(/^(.*\n)\1+/gm, "$1") : text;
}

const hexOf = (latin1: string): string => Buffer.from(latin1, "latin1").toString("hex");

const textOf = (bytes: Buffer): string =>
  isUtf8(bytes)
    ? bytes.toString()
    : `<not utf-8> ${bytes.toString("latin1").replace(/[^\n\t -~]/g, (byte) => `\\x${hexOf(byte)}`)}`;

export function normalize(bytes: Buffer, stream: "stdout" | "stderr", how: Comparison, variables: Variables): string {
  const { as, exact = [] } = how;
  if (how.ignore?.includes(stream)) return "";
  if (stream === "stdout") {
    if (as === "hex") return hexOf(variables.withoutPorts(bytes.toString("latin1"))).replace(/.{1,64}/g, "$&\n");
    if (as === "nonempty") return bytes.length > 0 ? "<something>\n" : "";
    if (as === "sha256") return `${createHash("sha256").update(bytes).digest("hex")}\n`;
  }
  let text = reduceHelp(textOf(bytes), as === "help");
  if (!exact.includes("log")) text = reduceLogs(text, how.logs);
  text = text.replace(/^stty: .*\n/gm, "").replace(/^(panic: [^\n]*\n).*/ms, "$1");
  if (TABLE_RULE.test(text)) text = normalizeTable(text, how, variables);
  text = variables.withPlaceholders(text, { keepsIds: exact.includes("ids") });
  for (const [kind, pattern, placeholder] of VALUES)
    if (!exact.includes(kind)) text = text.replace(pattern, placeholder);
  // These lines pad an ID to 16 characters.
  text = text.replace(/^Member .*/gm, (line) => line.replace(/ +/g, " "));
  return selectLines(applyRules(text, how.rules), how);
}
