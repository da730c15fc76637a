// Selects an output format by name and prints responses with it.
import {
  BAD_FEATURE,
  type Colors,
  ExitError,
  HeldOutput,
  isTty,
  noColors,
  type Output,
  terminalJson,
  terminalText,
  textFor,
  toBytes,
} from "@etcd-ts/cli";
import type { RangeResponse } from "@etcd-ts/client/wire";
import type { AnswerKind, Answers, Format, PagedRange, PrintOptions, PrintTarget, RangePart } from "./answers.ts";
import { simple } from "./simple.ts";

const formats: Readonly<Record<string, () => Format | Promise<Format>>> = {
  simple: () => simple,
  json: async () => (await import("./json.ts")).json,
  fields: async () => (await import("./fields.ts")).fields,
  protobuf: async () => (await import("./protobuf.ts")).protobuf,
  table: async () => (await import("./table.ts")).table,
  jsonl: async () => (await import("./jsonl.ts")).jsonl,
  yaml: async () => (await import("./yaml.ts")).yaml,
};

type Piece = string | Uint8Array;
const jsonEscapes = (piece: Piece): Piece => (typeof piece === "string" ? terminalJson(piece) : piece);

/** How a format's whole output is escaped for a terminal. The other formats escape each key and name. */
const escapes: Readonly<Record<string, (piece: Piece) => Piece>> = {
  json: jsonEscapes,
  jsonl: jsonEscapes,
  yaml: jsonEscapes,
  protobuf: (piece) => terminalText(piece, { keepsLines: true }),
};

export interface PrinterOptions {
  readonly hex: boolean;
  readonly out: Output;
  readonly err: Output;
  readonly colors?: Colors;
  readonly errColors?: Colors;
}

const JOINED_LENGTH_MAX = 1 << 20;

export type Printer = Awaited<ReturnType<typeof openPrinter>>;

export interface RangePages {
  page(page: RangeResponse): void;
  end(total: { readonly more: boolean; readonly count: number }): void;
}

/** @throws ExitError for an unknown format */
export async function openPrinter(
  name: string,
  { hex, out, err, colors = noColors, errColors = noColors }: PrinterOptions,
) {
  const open = Object.hasOwn(formats, name) ? formats[name] : undefined;
  if (!open)
    throw new ExitError(BAD_FEATURE, "unsupported output format", {
      advice: "-w simple, json, fields, table, protobuf, jsonl or yaml",
    });
  const format = await open();
  const isToTty = isTty(out);
  const escaped = (isToTty && escapes[name]) || ((piece: Piece) => piece);
  let hasPrinted = false;
  let sink: Pick<Output, "write"> = out;
  const collect = (write: (target: PrintTarget) => void, options?: PrintOptions): void => {
    // Small pieces are joined, so that a response with many keys needs few writes.
    const pieces: (string | Uint8Array)[] = [];
    let length = 0;
    const flush = (): void => {
      length = 0;
      if (pieces.length > 0) sink.write(escaped(joinPieces(pieces.splice(0))));
    };
    const target: PrintTarget = {
      ...options,
      out(piece) {
        pieces.push(piece);
        length += piece.length;
        if (length >= JOINED_LENGTH_MAX) flush();
      },
      errLine(line) {
        flush();
        err.write(`${line}\n`);
      },
      hasPrinted,
      hex,
      colors,
      errColors,
      isTty: isToTty,
      text: (text) => (isToTty ? terminalText(text) : text),
      errText: (text) => textFor(err, text),
      columns: out.columns,
    };
    hasPrinted = true;
    try {
      write(target);
    } finally {
      flush();
    }
  };
  const openPages = ({ first, keys, last }: PagedRange, options?: PrintOptions): RangePages => {
    let isFirstPage = true;
    let hasKeys = false;
    return {
      page(page) {
        collect((target) => {
          if (isFirstPage) first?.(target, page);
          keys(target, page.kvs, !hasKeys);
        }, options);
        isFirstPage = false;
        hasKeys ||= page.kvs.length > 0;
      },
      end: (total) => collect((target) => last?.(target, total, hasKeys), options),
    };
  };
  const { pagedRange } = format;
  const printerOf = <K extends AnswerKind>(kind: K): ((target: PrintTarget, answer: Answers[K]) => void) => {
    const print = format[kind] as ((target: PrintTarget, answer: Answers[K]) => void) | undefined;
    if (!print)
      throw new ExitError(BAD_FEATURE, `${name} not supported as output format`, { advice: "-w simple or -w json" });
    return print;
  };
  return {
    /** Whether people read the output. If not, standard output gets only data, and no list is cut short. */
    isForPeople: format.isForPeople === true,
    /** Whether the format can print only the count of a range, or only its values. */
    has: (part: RangePart): boolean => format.rangeParts?.includes(part) === true,
    /** Whether the format draws borders, and has the columns of the latest etcdctl. */
    isTable: name === "table",
    /** Prints text that accompanies the result, such as a plan or progress. Data formats omit it. */
    note(text: string): void {
      if (format.isForPeople) sink.write(text);
    },
    canPrint: (kind: AnswerKind): boolean => format[kind] !== undefined,
    /** Checks the format before a long command. @throws ExitError if it does not support this kind of response */
    require: (kind: AnswerKind): void => void printerOf(kind),
    /** @throws ExitError if the format does not support this kind of response */
    print<K extends AnswerKind>(kind: K, answer: Answers[K], options?: PrintOptions): void {
      const print = printerOf(kind);
      collect((target) => print(target, answer), options);
    },
    /** Holds back what `read` prints until it has ended, and drops it if `read` throws. */
    async holding<T>(read: () => Promise<T>): Promise<T> {
      using held = new HeldOutput(out);
      const hadPrinted = hasPrinted;
      sink = held;
      try {
        const result = await read();
        held.release();
        return result;
      } catch (error) {
        hasPrinted = hadPrinted;
        throw error;
      } finally {
        sink = out;
      }
    },
    /** Prints a range page by page. Undefined if the format needs the whole range at once. */
    pagedRange: pagedRange && ((options?: PrintOptions) => openPages(pagedRange, options)),
  };
}

function joinPieces(pieces: readonly (string | Uint8Array)[]): string | Uint8Array {
  if (pieces.every((piece) => typeof piece === "string")) return pieces.join("");
  return Buffer.concat(pieces.map((piece) => (typeof piece === "string" ? toBytes(piece) : piece)));
}
