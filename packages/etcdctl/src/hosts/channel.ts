// The calls to one resident process of the tools: see cli/src/resident.ts.
import { PassThrough } from "node:stream";
import { type Call, isWhole, OWN_VERSION, RESIDENT_ARGUMENT, type ResidentReply, wholeLines } from "@etcd-ts/cli";
import { answerOf, type ExecuteOptions, type Result } from "./execute.ts";
import type { Launcher } from "./network.ts";

/** Tells the process that its caller is still there. */
const HEARTBEAT_MS = 5_000;

/** The call has ended, but another program's output has got into its reply. */
export const GARBLED = "garbled";

type Reply = Result | typeof GARBLED | undefined;
type Waiter = PromiseWithResolvers<Reply> & Pick<ExecuteOptions, "onProgress">;

/** One life of the process. Its promises reject if the launcher throws, as after a lost connection. */
class Process {
  /** Resolves to undefined when this release has answered, and otherwise to what has happened instead. */
  readonly started: Promise<Result | undefined>;
  readonly ended: Promise<Result>;
  isUsable = true;
  readonly #input = new PassThrough().on("error", () => {});
  readonly #heartbeat = setInterval(() => this.#input.write("\n"), HEARTBEAT_MS).unref();
  readonly #waiting = new Map<number, Waiter>();
  #lastId = 0;

  constructor(launch: Launcher, words: readonly string[]) {
    const output = new PassThrough();
    const greeting = Promise.withResolvers<Result | undefined>();
    const reading = this.#read(output, greeting.resolve).catch(() => {});
    this.ended = launch(words, { input: this.#input, output }).finally(() => {
      this.end();
      output.end();
      return reading;
    });
    this.started = Promise.race([greeting.promise, this.ended]);
    this.ended.then(
      () => this.#waiting.forEach(({ resolve }) => void resolve(undefined)),
      (error: unknown) => this.#waiting.forEach(({ reject }) => void reject(error)),
    );
  }

  async #read(output: PassThrough, greet: (failure: Result | undefined) => void): Promise<void> {
    for await (const stdout of wholeLines(output)) {
      const reply = answerOf<ResidentReply>({ stdout });
      if (!(reply instanceof Object)) continue;
      if ("id" in reply) this.#waiting.get(reply.id)?.resolve(isWhole(reply) ? reply : GARBLED);
      else if ("ended" in reply) this.#waiting.get(reply.ended)?.resolve(GARBLED);
      else if ("isWorking" in reply) for (const { onProgress } of this.#waiting.values()) onProgress?.();
      else if (reply.release === OWN_VERSION) greet(undefined);
      else if (reply.release !== undefined) {
        this.end();
        greet({ code: 1, stdout: "", stderr: `the tools there are of release ${reply.release}` });
      }
    }
  }

  /** Returns undefined if the process ends without a reply. */
  call(call: Call, onProgress: Waiter["onProgress"]): Promise<Reply> {
    if (!this.isUsable) return this.ended.then(() => undefined);
    const id = ++this.#lastId;
    const reply = Promise.withResolvers<Reply>();
    this.#waiting.set(id, { ...reply, onProgress });
    this.#input.write(`${JSON.stringify({ id, ...call })}\n`);
    return reply.promise.finally(() => this.#waiting.delete(id));
  }

  end(): void {
    this.isUsable = false;
    clearInterval(this.#heartbeat);
    this.#input.end();
  }
}

/** Either the result of a call, or that of the process, which has not started, or has ended without a reply. */
export type Outcome =
  typeof GARBLED | { readonly reply: Result } | { readonly failure: Result; readonly wasSent: boolean };

/** Starts its process when it is needed, and anew after any end. Each start checks the release. */
export class Channel {
  readonly #launch: Launcher;
  readonly #words: readonly string[];
  #process: Process | undefined;

  /** @param tool the first words of the tool's commands */
  constructor(launch: Launcher, tool: readonly string[], args: readonly string[] = []) {
    this.#launch = launch;
    this.#words = [...tool, RESIDENT_ARGUMENT, ...args];
  }

  #current(): Process {
    if (!this.#process?.isUsable) this.#process = new Process(this.#launch, this.#words);
    return this.#process;
  }

  /** Returns undefined if the process runs, and otherwise why not. */
  start(): Promise<Result | undefined> {
    return this.#current().started;
  }

  /** The signal only keeps the call from being sent. */
  async call(call: Call, { signal, onProgress }: ExecuteOptions): Promise<Outcome> {
    const process = this.#current();
    const failure = await process.started;
    if (failure) return { failure, wasSent: false };

    signal?.throwIfAborted();
    const reply = await process.call(call, onProgress);
    if (reply === GARBLED) return reply;
    return reply ? { reply } : { failure: await process.ended, wasSent: true };
  }

  /** Lets the process end after its last call, and does not wait for that. */
  end(): void {
    this.#process?.end();
  }
}

/** The calls to an etcdutl on this machine. They run in turn, because its commands expect a process of their own. */
export class EtcdutlChannel extends Channel {
  #last: Promise<unknown> = Promise.resolve();

  /** A command that ends the process has the exit code of that process. */
  async run(call: Call, signal?: AbortSignal): Promise<Result> {
    const turn = this.#last.then(() => this.call(call, { signal }));
    this.#last = turn.catch(() => {});
    const outcome = await turn;
    if (outcome === GARBLED) return { code: 255, stdout: "", stderr: "other output has garbled the reply" };
    if ("reply" in outcome) return outcome.reply;
    return { ...outcome.failure, code: (outcome.wasSent && outcome.failure.code) || 255 };
  }
}
