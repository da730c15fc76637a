import { expect, test } from "vitest";
import { inputLines } from "./lines.ts";

async function linesOf(chunks: Iterable<Uint8Array>) {
  const lines = [];
  for await (const line of inputLines(chunks)) lines.push(line);
  return lines;
}

test("inputLines() joins chunks, keeps all bytes, and drops an unfinished line", async () => {
  const chunks = ["a", "b\n\n\xc3", "\xa9\xff\nrest"].map((text) => Buffer.from(text, "latin1"));
  expect(await linesOf(chunks)).toEqual(["ab", "", "é\udcff"]);
});

test("inputLines() refuses a line that never ends", async () => {
  function* endless() {
    for (const chunk = new Uint8Array(65_536); ;) yield chunk;
  }
  await expect(linesOf(endless())).rejects.toThrow("line 1 of standard input is longer than the limit");
});
