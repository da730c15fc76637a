import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { toBytes } from "@etcd-ts/formats/go/bytes";
import { shellCommand } from "./shell.ts";
import { terminalJson, terminalText } from "./terminal-text.ts";

test("terminalText() escapes what a terminal would act on", () => {
  expect(terminalText("a\x1b[2J\r\n\t\x7f\x9b\u202e\u2028")).toBe("a\\x1b[2J\\r\\n\\t\\x7f\\u009b\\u202e\\u2028");
  expect(terminalText(Uint8Array.of(0x61, 0x9b, 0xff))).toBe("a\\x9b\\xff");
});

test("terminalText() keeps quotes, backslashes and the text of any language", () => {
  const text = 'C:\\dir "é" 日本語 👩‍💻';
  expect(terminalText(text)).toBe(text);
});

test("terminalText() can keep line ends, but never a lone carriage return", () => {
  expect(terminalText("a\r\n\tb\nc\rd", { keepsLines: true })).toBe("a\r\n\tb\nc\\rd");
});

test("terminalJson() escapes without changing the value", () => {
  const value = { "a\x7f\x9b": "\u202e\x1b" };
  const json = terminalJson(JSON.stringify(value, undefined, 1));
  expect(json).toBe('{\n "a\\u007f\\u009b": "\\u202e\\u001b"\n}');
  expect(JSON.parse(json)).toEqual(value);
});

const WORDS = [
  "",
  "a b",
  "it's",
  "$(id)`id`",
  "*",
  "~",
  "=ls",
  "--a=b c",
  "--a=-\n1",
  "a\nb",
  "-\x1b[2J%s\\n'!1",
  "\udcff\u202e",
  "é",
];

test.for([
  ["sh", WORDS],
  ["bash", [...WORDS, "a\n\n", "\n"]],
] as const)("%s reads the words of shellCommand() back", ([shell, words]) => {
  const line = shellCommand(["printf", "%s\\0", ...words]);
  expect(terminalText(line)).toBe(line);
  expect(execFileSync(shell, ["-c", line])).toEqual(Buffer.from(toBytes(words.map((word) => `${word}\0`).join(""))));
});
