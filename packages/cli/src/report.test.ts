import { execFileSync } from "node:child_process";
import { expect, it } from "vitest";
import {
  blankLine,
  commandLine,
  labelled,
  outputLine,
  renderReport,
  type Report,
  sentence,
  sentenceEndingIn,
  table,
  warning,
} from "./report.ts";

const NARROW = { columns: 20 };
const PIPE = {};

it.each<[string, Report]>([
  ["one two three four\nfive six\n", sentence("one two three four five six")],
  ["1. one two three\n   four five\n", sentence("one two three four five", { lead: "1. " })],
  ["Warning: one two\nthree four\n", warning("one two three four")],
  ["etcdutl is a word\nlike any other\n", sentence("etcdutl is a word like any other")],
  ["the directory\n/etcd  data is full\n", sentence("the directory /etcd  data is full")],
  ["then run\n`etcdctl alarm disarm`,\nand wait\n", sentence("then run `etcdctl alarm disarm`, and wait")],
  ["then run:\nsystemctl restart etcd\n", sentence("then run:", { command: "systemctl restart etcd" })],
  [
    "then run:\ncp -a /var/lib/etcd /mnt\n",
    sentenceEndingIn("then run: cp -a /var/lib/etcd /mnt", "cp -a /var/lib/etcd /mnt"),
  ],
  ["  cp -a /var/lib/etcd /mnt/copy\n", commandLine("cp -a /var/lib/etcd /mnt/copy")],
  ["a row with only single spaces\nb\n", table("a row with only single spaces\nb\n")],
])("a terminal wraps only the sentences of a report: %j", (text, parts) => {
  expect(renderReport(NARROW, parts)).toBe(text);
});

it("a report wraps at 80 columns on a wide terminal, and not at all for a pipe", () => {
  const text = `${"123456789 ".repeat(9)}end`;
  expect(renderReport({ columns: 200 }, sentence(text)).indexOf("\n")).toBe(79);
  expect(renderReport(PIPE, sentence(text))).toBe(`${text}\n`);
});

it("each line of a commented report stays a comment", () => {
  const parts = [table(["A  B"]), sentence("one two three four five")];
  expect(renderReport(NARROW, parts, "# ")).toBe("# A  B\n# one two three four\n# five\n");
});

it("a report escapes every kind of part, but not its colours", () => {
  const name = "a\n\u001b";
  const paint = (text: string): string => `\u001b[31m${text}`;
  const parts = [sentence(name, { command: name, paint }), commandLine(name), labelled([["in", name]])];
  expect(renderReport(PIPE, parts)).toBe("\u001b[31ma\\n\\x1b a\\n\\x1b\n  a\\n\\x1b\nin  a\\n\\x1b\n");
});

it("a report leaves out the parts whose condition is false", () => {
  expect(renderReport(PIPE, [false, [sentence("a"), undefined], blankLine])).toBe("a\n\n");
});

const RUN = "sed -i /^QUOTA=/d /etc/default/etcd && \\\n  echo 'QUOTA=8'\t>> /etc/default/etcd";
const paste = (text: string): string => execFileSync("sh", ["-c", text], { encoding: "utf8" });

it("a command of several lines is printed as it was typed", () => {
  expect(renderReport(NARROW, commandLine(["restart", "--run=one && \\\n\ttwo", "10.0.0.1"]))).toBe(
    "  restart --run='one && \\\n\ttwo' 10.0.0.1\n",
  );
});

it.each([`--run=${RUN}`, RUN, "a\n\n", "'\necho forged\n'", "--run=a\n\u001b[2J", "a\r\nb", "--=\n$(id)\u202e"])(
  "sh reads the word %j back from a printed command",
  (word) => {
    const text = renderReport(NARROW, commandLine(["printf", "[%s]", word]));
    expect(text.replace(/[\n\t]/g, "")).toMatch(/^[ -~]+$/);
    expect(paste(text)).toBe(`[${word}]`);
  },
);

it("a command of several lines stays within a comment, and works without the comment sign", () => {
  const word = `${RUN}\necho forged\n#`;
  const text = renderReport(PIPE, commandLine(["printf", "%s", word]), "# ");
  expect(paste(text)).toBe("");
  expect(paste(text.slice("# ".length))).toBe(word);
});

it("a line of a program's output keeps its tabs, and nothing else that a terminal acts on", () => {
  expect(renderReport(PIPE, outputLine("a\tb\r\nc\u001b"))).toBe("  a\tb\\r\\nc\\x1b\n");
});
