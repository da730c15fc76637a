// Draws tables in the layout of etcd's tools with cli-table3. Wraps text itself, because cli-table3 splits words.
import Table from "cli-table3";
import { type Colors, noColors, terminalText, wrap } from "../index.ts";

export interface Rows {
  readonly header: readonly string[];
  readonly rows: readonly (readonly string[])[];
  /** Returns how to colour a cell: green for good, red for bad. */
  readonly toneOf?: (column: string, text: string) => "good" | "bad" | undefined;
}

export interface TableOptions {
  readonly colors?: Colors;
  /** Width of the terminal. If the table is wider, each row is printed as a block with one line per cell. */
  readonly columns?: number | undefined;
  /** Whether to escape the cells for a terminal; by default, if `columns` is set. */
  readonly isTty?: boolean;
}

const CELL_COLUMNS_MAX = 30;
/** The search for the best line breaks takes quadratic time, so a cell with more words stays on one line. */
const WRAPPED_WORDS_MAX = 200;

const chars = {
  top: "-",
  "top-mid": "+",
  "top-left": "+",
  "top-right": "+",
  bottom: "-",
  "bottom-mid": "+",
  "bottom-left": "+",
  "bottom-right": "+",
  left: "|",
  "left-mid": "+",
  mid: "-",
  "mid-mid": "+",
  right: "|",
  "right-mid": "+",
  middle: "|",
};

/** Returns the whole table, ending with a newline. */
export function renderTable(given: Rows, options: TableOptions = {}): string {
  const { colors = noColors, columns, isTty = columns !== undefined } = options;
  const table = isTty ? { ...given, rows: given.rows.map((row) => row.map((cell) => terminalText(cell))) } : given;
  const text = drawTable(table, colors);
  const isTooWide = columns !== undefined && text.indexOf("\n") > columns && table.rows.length > 0;
  return isTooWide ? blocks(table, columns, colors) : text;
}

/** Returns one line for each cell that is not empty, and an empty line between rows. */
function blocks({ header, rows, toneOf }: Rows, columns: number, colors: Colors): string {
  const width = Math.max(...header.map((name) => name.length)) + 2;
  const lineEnd = `\n${" ".repeat(width)}`;
  const line = (name: string, text: string): string => {
    const tone = toneOf?.(name, text);
    const wrapped = wrap(text.split(" "), columns - width, lineEnd);
    return `${colors.name(name.toUpperCase())}${" ".repeat(width - name.length)}${tone ? colors[tone](wrapped) : wrapped}\n`;
  };
  return rows.map((row) => row.map((text, i) => (text === "" ? "" : line(header[i] ?? "", text))).join("")).join("\n");
}

function drawTable({ header, rows, toneOf }: Rows, colors: Colors): string {
  // etcd's layout has no lines between rows, but cli-table3 always draws them. So all rows are passed as a single one,
  // whose cells contain the lines of a whole column. A wrapped column always has the maximum width, even if its lines
  // are shorter.
  const cells = rows.map((row) =>
    row.map((text, i) => {
      const tone = toneOf?.(header[i] ?? "", text);
      return tone ? wrapCell(text).map((line) => colors[tone](line)) : wrapCell(text);
    }),
  );
  const columnLines = header.map((_, column) =>
    cells.flatMap((row) => {
      const height = Math.max(...row.map((lines) => lines.length));
      const lines = row[column] ?? [];
      return [...lines, ...Array.from({ length: height - lines.length }, () => "")];
    }),
  );
  const widths = columnLines.map((lines, column) => {
    const isWrapped = cells.some((row) => (row[column]?.length ?? 0) > 1);
    return isWrapped && lines.every((line) => line.length <= CELL_COLUMNS_MAX) ? CELL_COLUMNS_MAX + 2 : null;
  });
  const table = new Table({ chars, colWidths: widths, style: { head: [], border: [] } });
  table.push(header.map((name) => ({ content: colors.name(name.toUpperCase()), hAlign: "center" as const })));
  if (rows.length > 0)
    table.push(columnLines.map((lines) => ({ content: lines.join("\n"), hAlign: "right" as const })));
  const text = `${table.toString()}\n`;
  return rows.length > 0 ? text : `${text}${text.slice(0, text.indexOf("\n") + 1)}`;
}

/**
 * Splits text of more than 30 columns at spaces into lines of similar length. Minimizes the sum of the squares of the
 * unused widths of all lines but the last. A word of more than 30 columns widens its table column.
 */
export function wrapCell(text: string): readonly string[] {
  if (text.length <= CELL_COLUMNS_MAX) return [text];
  const words = text.split(" ");
  if (words.length > WRAPPED_WORDS_MAX) return [text];
  const limit = Math.max(CELL_COLUMNS_MAX, ...words.map((word) => word.length));
  const width = (from: number, to: number): number => words.slice(from, to).join(" ").length;
  // best[i]: the lowest cost of the lines from word i on, and the first word of the next line.
  const best: { cost: number; next: number }[] = [];
  for (let i = words.length - 1; i >= 0; i--) {
    best[i] = { cost: Number.POSITIVE_INFINITY, next: words.length };
    if (width(i, words.length) <= limit) {
      best[i] = { cost: 0, next: words.length };
      continue;
    }
    for (let j = i + 1; j < words.length && width(i, j) <= limit; j++) {
      const cost = (limit - width(i, j)) ** 2 + (best[j]?.cost ?? 0);
      if (cost < (best[i]?.cost ?? 0)) best[i] = { cost, next: j };
    }
  }
  const lines: string[] = [];
  for (let i = 0; i < words.length; i = best[i]?.next ?? words.length) {
    lines.push(words.slice(i, best[i]?.next).join(" "));
  }
  return lines;
}
