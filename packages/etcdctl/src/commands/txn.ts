import {
  badArgs,
  ExitError,
  FlagError,
  Flags,
  flag,
  inputLines,
  type Io,
  type Output,
  ParseError,
  parseInt64,
  closingQuote,
  quote,
  saturate,
  splitWords,
  toBytes,
  unquoteInside,
  usageText,
} from "@etcd-ts/cli";
import { TextError, utf8Chunks, ZERO_BYTES } from "@etcd-ts/client/text";
import { type Compare, type Init, KV, type RequestOp } from "@etcd-ts/client/wire";
import { canAsk } from "../args/confirm.ts";
import { command } from "../context.ts";
import { INVALID_INPUT } from "../exit.ts";
import { TXN_BYTES_MAX, TXN_LINES_MAX } from "../limits.ts";
import { del, deleteRequest } from "./del.ts";
import { get, rangeRequest } from "./get.ts";
import { put, putRequest } from "./put.ts";

const invalid = (message: string): ExitError => new ExitError(INVALID_INPUT, message);

const EOF_ADVICE =
  "more empty lines; the input ended early, so nothing was run. An empty line must end the comparisons, " +
  "the success requests and the failure requests, even if a part has none";

/** Yields the lines of standard input, which a shell may have encoded like a text file. @throws ExitError */
async function* linesOf({ input }: Io): AsyncGenerator<string, void> {
  try {
    yield* inputLines(utf8Chunks(input.pieces()));
  } catch (error) {
    throw error instanceof TextError ? invalid(`standard input: ${error.message}`) : error;
  }
}

/** A value may have zero bytes, so they count as the cause only in a line that is refused. */
async function parseText<T>(line: string, parse: (line: string) => T | Promise<T>): Promise<T> {
  try {
    return await parse(line);
  } catch (error) {
    throw error instanceof ExitError && line.includes("\0") ? invalid(`standard input: ${ZERO_BYTES}`) : error;
  }
}

export const txn = () =>
  command("txn", "[options]")
    .prints("result")
    .group("Keys", 6)
    .readsOnly() // It asks for permission itself, before a change.
    .summary("Run a transaction: comparisons, then requests")
    .description(
      'Reads from standard input: comparisons, requests to run if all hold, requests to run otherwise; an empty line ends each part.\nA comparison is TARGET("KEY") OP "VALUE", where TARGET is value, version, create, mod or lease, and OP is =, !=, < or >.\nA request is a get, put or del command line.',
    )
    .examples("etcdctl txn -i", 'printf \'value("foo") = "bar"\\n\\nput foo baz\\n\\nget foo\\n\\n\' | etcdctl txn')
    .flags(flag.bool("interactive", "prompt for each part", { short: "i" }))
    .run(async (context, args) => {
      if (args.length > 0) throw badArgs("txn command does not accept argument");
      const { flags, io } = context;
      await using connected = await context.connect();
      const { client, printer } = connected;
      const lines = linesOf(io);
      const prompt = (text: string): void => {
        if (flags.bool("interactive")) io.out.write(`${text}\n`);
        else if (canAsk(io)) io.err.write(`${text}\n`);
      };
      let bytes = 0;
      const readPart = async <T>(parse: (line: string) => T | Promise<T>): Promise<T[]> => {
        const items: T[] = [];
        const pending: string[] = [];
        for (;;) {
          const next = await lines.next();
          const line = next.done ? "" : next.value.trim();
          bytes += Buffer.byteLength(line);
          if (line !== "") pending.push(line);
          if (items.length + pending.length > TXN_LINES_MAX || bytes > TXN_BYTES_MAX) {
            const limit =
              bytes > TXN_BYTES_MAX ? `${TXN_BYTES_MAX / 2 ** 20} MiB` : `${TXN_LINES_MAX} lines in one part`;
            throw invalid(`the transaction is longer than the limit of ${limit}`);
          }
          // Parsing is slow, so it waits for the end of the part, unless someone may be typing.
          if (line === "" || io.input.isTerminal || flags.bool("interactive")) {
            for (const each of pending.splice(0)) items.push(await parseText(each, parse));
          }
          if (next.done) throw new ExitError(INVALID_INPUT, "EOF", { advice: EOF_ADVICE });
          if (line === "") return items;
        }
      };
      prompt("compares:");
      const compare = await readPart(parseCompare);
      prompt("success requests (get, put, del):");
      const success = await readPart((line) => parseRequest(line, io.err));
      prompt("failure requests (get, put, del):");
      const failure = await readPart((line) => parseRequest(line, io.err));
      if ([...success, ...failure].some((each) => each.request?.kind !== "requestRange")) await context.permitChange();
      printer.print("txn", await client.call(KV.methods.txn, { compare, success, failure }));
    });

const RESULTS: Readonly<Record<string, number>> = { "=": 0, ">": 1, "<": 2, "!=": 3 };

/** `TARGET("KEY") OP "VALUE"` @throws ExitError 3 */
export function parseCompare(line: string): Init<Compare> {
  const paren = line.indexOf("(");
  if (paren < 0) throw invalid(`malformed comparison: ${line}`);
  const target = line.slice(0, paren);
  const { key = "", operator = "", value } = scanCompare(line.slice(paren + 1));
  if (value === undefined) throw invalid(`malformed comparison: ${line}; got ${target}(${quote(key)}) ${operator} ""`);
  const operand = compareTarget(target, value, line);
  const result = RESULTS[operator];
  if (result === undefined) throw invalid(`malformed comparison: ${line} (unknown operator ${operator})`);
  return { key: toBytes(key), result, ...operand };
}

function compareTarget(target: string, value: string, line: string): Pick<Init<Compare>, "target" | "targetUnion"> {
  try {
    switch (target) {
      case "ver":
      case "version":
        return { target: 0, targetUnion: { kind: "version", value: saturate(parseInt64(value, 10)) } };
      case "c":
      case "create":
        return { target: 1, targetUnion: { kind: "createRevision", value: saturate(parseInt64(value, 10)) } };
      case "m":
      case "mod":
        return { target: 2, targetUnion: { kind: "modRevision", value: saturate(parseInt64(value, 10)) } };
      case "val":
      case "value":
        return { target: 3, targetUnion: { kind: "value", value: toBytes(value) } };
      case "lease":
        return { target: 4, targetUnion: { kind: "lease", value: parseInt64(value, 16) } };
    }
  } catch (error) {
    if (error instanceof ParseError) throw invalid(`invalid txn compare request: ${line}`);
    throw error;
  }
  throw invalid(`malformed comparison: ${line} (unknown target ${target})`);
}

/**
 * Reads `"KEY") OP "VALUE"`, and returns the parts before the first error. Blanks are required around OP and allowed
 * before the strings.
 */
function scanCompare(text: string): Partial<Record<"key" | "operator" | "value", string | undefined>> {
  const [key, afterKey] = scanQuoted(text);
  if (key === undefined) return {};
  const [, operator, rest = ""] = /^\)[ \t]+([^ \t]+)(.*)/s.exec(afterKey) ?? [];
  return { key, operator, value: scanQuoted(rest)[0] };
}

/** Reads a quoted string at the start; returns it and the rest of the text. */
function scanQuoted(text: string): readonly [string | undefined, string] {
  const start = text.replace(/^[ \t]+/, "");
  const raw = /^`([^`]*)`/.exec(start);
  if (raw) return [raw[1], start.slice(raw[0].length)];
  const end = start.startsWith('"') ? closingQuote(start, 0) : start.length;
  if (end >= start.length) return [undefined, start];
  return [unquoteInside(start.slice(1, end)), start.slice(end + 1)];
}

const requestCommands = { put, get, del };

/**
 * Parses a get, put or del with its flags.
 * @param err receives warnings, and the usage if the flags are wrong
 * @throws ExitError
 */
async function parseRequest(line: string, err: Output): Promise<Init<RequestOp>> {
  const words = splitWords(line);
  if (words === undefined) throw invalid("invalid syntax");
  if (words.length < 2) throw invalid(`invalid txn compare request: ${line}`);
  const [first, ...rest] = words as [string, ...string[]];
  const name = (["put", "get", "del"] as const).find((candidate) => candidate.startsWith(first));
  if (name === undefined || first === "") throw invalid(`invalid txn request: ${line}`);
  const request = requestCommands[name]();
  // The usage has an empty program name, as etcdctl 3.5 prints it.
  command("").subcommands(request);
  const flags = new Flags(request);
  let args: readonly string[];
  try {
    args = request.readFlags(rest);
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    err.write(`${usageText(request)}\n`);
    throw invalid(`invalid txn request: ${line}`);
  }
  request.refuseMisspeltFlag();
  switch (name) {
    case "get":
      return { request: { kind: "requestRange", value: rangeRequest(flags, args) } };
    case "put":
      return { request: { kind: "requestPut", value: await putRequest(flags, args) } };
    case "del":
      if (flags.bool("dry-run")) throw badArgs("--dry-run cannot be used in a transaction");
      return { request: { kind: "requestDeleteRange", value: deleteRequest(flags, args, err) } };
  }
}
