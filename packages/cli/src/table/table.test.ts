import { stripVTControlCharacters } from "node:util";
import { expect, test } from "vitest";
import { openColors } from "../index.ts";
import { type Rows, renderTable } from "./index.ts";

const table: Rows = {
  header: ["endpoint", "health", "error"],
  rows: [
    ["a:2379", "true", ""],
    ["b:2379", "false", "no answer for some time"],
  ],
  toneOf: (column, text) => (column === "health" ? (text === "true" ? "good" : "bad") : undefined),
};

test("renderTable() turns a table that is wider than the terminal into one block for each row", () => {
  const drawn = renderTable(table);
  const width = drawn.indexOf("\n");
  expect(renderTable(table, { columns: width })).toBe(drawn);
  expect(renderTable(table, { columns: 30 })).toBe(`ENDPOINT  a:2379
HEALTH    true

ENDPOINT  b:2379
HEALTH    false
ERROR     no answer for some
          time
`);
});

test("renderTable() colours good and bad cells without changing the layout", async () => {
  const colors = await openColors("always", true, {});
  for (const columns of [undefined, 30]) {
    const text = renderTable(table, { colors, columns });
    expect(text).toContain("\x1b[32mtrue\x1b[39m");
    expect(text).toContain("\x1b[31mfalse\x1b[39m");
    expect(stripVTControlCharacters(text)).toBe(renderTable(table, { columns }));
  }
});
