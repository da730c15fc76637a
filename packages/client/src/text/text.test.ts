import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { decodeLines, decodeText, readSmallFile } from "./index.ts";

// U+010A and U+0A00 contain the byte of a line feed in UTF-16.
const TEXT = "a: Grüße\n\nb: \u010a\u0a00\u0100 😀 \ufffd\n";
const le = (text: string) => Buffer.from(text, "utf16le");
const forms = {
  "UTF-8": Buffer.from(TEXT),
  "UTF-8 with a mark": Buffer.from(`\ufeff${TEXT}`),
  "concatenated files with marks": Buffer.from(`\ufeff${TEXT.replace("b", "\ufeffb")}`),
  CRLF: Buffer.from(TEXT.replaceAll("\n", "\r\n")),
  "UTF-16LE": le(`\ufeff${TEXT.replaceAll("\n", "\r\n")}`),
  "UTF-16BE": le(`\ufeff${TEXT}`).swap16(),
  "UTF-16LE without a mark": le(TEXT),
  "UTF-16BE without a mark": le(TEXT).swap16(),
};

async function linesOf(chunks: Iterable<Uint8Array>, bytesMax = 100) {
  const lines = [];
  for await (const { number, text } of decodeLines(chunks, bytesMax)) lines.push(`${number} ${text}`);
  return lines;
}

test.each(Object.entries(forms))("%s decodes like a clean file, wherever the chunks end", async (_, bytes) => {
  expect(decodeText(bytes)).toBe(TEXT);
  const expected = ["1 a: Grüße", "2 ", "3 b: \u010a\u0a00\u0100 😀 \ufffd"];
  for (let at = 0; at <= bytes.length; at++) {
    expect(await linesOf([bytes.subarray(0, at), bytes.subarray(at)])).toEqual(expected);
  }
  expect(await linesOf(Array.from(bytes, (byte) => Uint8Array.of(byte)))).toEqual(expected);
});

test("decodeLines() yields very short input and a last line without a line feed", async () => {
  expect(await linesOf([])).toEqual([]);
  expect(await linesOf([Buffer.from("a\nb")])).toEqual(["1 a", "2 b"]);
});

test.each([
  [Buffer.from("a\ndonnées\n", "latin1"), "line 2: byte 5 (0xe9) is not UTF-8; save the text as UTF-8"],
  [Buffer.from("aï", "latin1"), "line 1: byte 2 (0xef) is not UTF-8"],
  [le("\ufeffa\nb").subarray(0, -1), "line 2: invalid UTF-16"],
  [le("\ufeffa\n\ud800\n"), "line 2: invalid UTF-16"],
  [Buffer.from([0xff, 0xfe, 0, 0, 0x61, 0, 0, 0]), "line 1: the text is UTF-32"],
])("invalid text is refused with its line (%#)", (bytes, message) => {
  expect(() => decodeText(bytes)).toThrow(message);
});

test("decodeLines() stops reading an endless line", async () => {
  function* endless() {
    yield Buffer.from("first\n");
    for (;;) yield Buffer.from("x");
  }
  await expect(linesOf(endless())).rejects.toThrow("line 2: longer than the limit of 100 bytes");
});

test("readSmallFile() reads up to its limit and refuses more, also from a device", () => {
  const folder = mkdtempSync(join(tmpdir(), "text-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "f"), "12345");
  expect(readSmallFile(join(folder, "f"), 5).toString()).toBe("12345");
  expect(() => readSmallFile(join(folder, "f"), 4)).toThrow("larger than the limit of 4 bytes");
  expect(() => readSmallFile("/dev/zero", 2 ** 20)).toThrow("larger than the limit of 1 MiB");
});
