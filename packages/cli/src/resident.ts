// A resident process runs the command lines of many calls, so that `etcdctl cluster` need not start one for each.
// Calls and replies are lines of JSON on its standard input and output. etcdctl/src/hosts/channel.ts is the other end.
import { fromBytes, toBytes } from "@etcd-ts/formats/go/bytes";
import type { Input, Io, Output } from "./io.ts";
import { OWN_VERSION } from "./version.ts";

/** With this argument, either tool becomes a resident process. */
export const RESIDENT_ARGUMENT = "__resident";

export interface Call {
  /** Without it, the first word names any program. */
  readonly tool?: "etcdctl" | "etcdutl" | undefined;
  readonly words: readonly string[];
  readonly input: string;
  /** Changes to the environment of this call alone. Null removes a variable. */
  readonly variables?: Readonly<Record<string, string | null>> | undefined;
  /** A file or directory that etcdutl holds during the call, as flock(1) does. */
  readonly lock?: string | undefined;
}

export interface CallResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A job that a login script has started shares the output, and can print into the middle of a long line. */
interface NumberedResult extends CallResult {
  readonly id: number;
  /** The length of both texts. */
  readonly length: number;
}

/** The first line has the release. `ended` follows each result, and is too short to be torn. */
export type ResidentReply =
  { readonly release: string } | NumberedResult | { readonly ended: number } | { readonly isWorking: true };

const PROGRESS_MS = 2_000;

export const isWhole = ({ stdout, stderr, length }: NumberedResult): boolean =>
  stdout?.length + stderr?.length === length;

/** Yields the whole lines, of any length. Unlike readline, it does not end one at U+2028, which JSON does not escape. */
export async function* wholeLines(pieces: AsyncIterable<Uint8Array>): AsyncIterable<string> {
  const decoder = new TextDecoder();
  let begun = "";
  for await (const piece of pieces) {
    const [first, ...rest] = decoder.decode(piece, { stream: true }).split("\n");
    const lines = [begun + first, ...rest];
    begun = lines.pop() ?? "";
    yield* lines;
  }
}

function inputOf(text: string): Input {
  const lines = text.split("\n");
  return {
    isTerminal: false,
    readAll: async () => toBytes(text),
    readLine: async () => lines.shift() ?? "",
    async *pieces() {
      yield toBytes(text);
    },
    async *lines() {
      yield* lines.slice(0, -1);
    },
  };
}

/** Runs a command line of a tool in this process. The command gets no signals, and none of the process's streams. */
export async function runInProcess(io: Io, call: Call, run: (io: Io) => Promise<number>): Promise<CallResult> {
  const out: Uint8Array[] = [];
  const err: Uint8Array[] = [];
  const into = (pieces: Uint8Array[]): Output => ({
    isTerminal: false,
    write: (piece) => void pieces.push(typeof piece === "string" ? toBytes(piece) : Buffer.from(piece)),
  });
  const variables = Object.entries({ ...io.env, ...call.variables });
  const noSignal = (): AbortSignal => new AbortController().signal;

  const code = await run({
    ...io,
    argv: call.words,
    env: Object.fromEntries(variables.flatMap(([name, value]) => (value === null ? [] : [[name, value]]))),
    input: inputOf(call.input),
    out: into(out),
    err: into(err),
    isOwnCommandLine: false,
    treatOutputAs() {},
    catchSignals: noSignal,
    catchInterruption: noSignal,
    sayIfInterrupted: () => ({ [Symbol.dispose]() {} }),
  });
  return { code, stdout: fromBytes(Buffer.concat(out)), stderr: fromBytes(Buffer.concat(err)) };
}

/**
 * Returns when the lines have ended, and the last call too, so that a job outlives its caller. It ignores empty lines.
 * If `answer` throws, the call has the code 255, as a program has that was killed.
 * @param isWorking is asked every few seconds during calls, to tell the caller of their progress
 */
export async function answerCalls(
  io: Pick<Io, "out" | "treatOutputAs">,
  lines: AsyncIterable<string>,
  answer: (call: Call) => Promise<CallResult>,
  isWorking?: () => boolean,
): Promise<void> {
  // Otherwise, a closed pipe would end the process.
  io.treatOutputAs("report");
  // The first line break ends whatever another program has printed.
  const send = (reply: ResidentReply): void => io.out.write(`\n${JSON.stringify(reply)}\n`);
  send({ release: OWN_VERSION });

  const running = new Set<Promise<void>>();
  const reportProgress = (): void => {
    if (running.size > 0 && isWorking?.()) send({ isWorking: true });
  };
  const timer = setInterval(reportProgress, PROGRESS_MS).unref();
  for await (const line of lines) {
    if (line === "") continue;
    const { id, ...call }: Call & { id: number } = JSON.parse(line);
    const done: Promise<void> = answer(call)
      .catch((error: Error): CallResult => ({ code: 255, stdout: "", stderr: error.message }))
      .then(({ code, stdout, stderr }) => {
        send({ id, code, stdout, stderr, length: stdout.length + stderr.length });
        send({ ended: id });
      })
      .finally(() => running.delete(done));
    running.add(done);
  }
  await Promise.all(running);
  clearInterval(timer);
}
