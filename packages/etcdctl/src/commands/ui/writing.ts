// What all changes from the page share: the guard of --write and PREFIX, and the captured output of the change engine.
import { fromBytes, type Io, keyText } from "@etcd-ts/cli";
import { type Init, KV, type TxnRequest } from "@etcd-ts/client/wire";
import type { Encryption } from "@etcd-ts/kubernetes";
import type { ChangeOptions } from "../../changes/index.ts";
import { BULK_TIMEOUT_MS, type CommandContext, type Connected, type CtlClient } from "../../context.ts";
import { errorText } from "../../errors.ts";
import type { Answers } from "../../print/answers.ts";
import { openPrinter, type Printer } from "../../print/printer.ts";
import { isSensitive } from "./masking.ts";
import { hasPrefix } from "./names.ts";

/** Of each of a command's two outputs, the page gets this much. */
const OUTPUT_CHARS_MAX = 100_000;

export const CHANGE_DEFAULTS: ChangeOptions = {
  isDryRun: false,
  keepsExisting: false,
  endedLeases: "skip",
  rate: 0,
  unchangedSince: undefined,
  overwrites: false,
  asks: false,
};

export interface WritingOptions {
  readonly connect: () => Promise<Connected<CtlClient>>;
  readonly mayWrite: boolean;
  /** No write leaves this prefix. */
  readonly root: Uint8Array;
  readonly encryption: Encryption;
  /** Aborted when the server is to stop. */
  readonly stop: AbortSignal;
}

export interface Outcome {
  readonly out: string;
  readonly err: string;
  readonly isDone: boolean;
  /** Number of keys that were, or would be, put or deleted. */
  readonly changed: number;
}

export class Writing {
  readonly #context: CommandContext;
  readonly options: WritingOptions;

  constructor(context: CommandContext, options: WritingOptions) {
    this.#context = context;
    this.options = options;
  }

  requireWrite(): void {
    if (!this.options.mayWrite)
      throw new Error("nothing was changed: the page is read-only; start etcdctl ui with --write");
  }

  requireInside(key: Uint8Array): void {
    const { root } = this.options;
    if (hasPrefix(key, root)) return;
    throw new Error(`"${keyText(key)}" is outside ${keyText(root)}, the prefix with which etcdctl ui was started`);
  }

  /** The engine rehearses a plan with its lowest key and the end of its range, so it is refused before any write. */
  #check({ success = [], failure = [] }: Init<TxnRequest>): void {
    for (const { request } of [...success, ...failure]) {
      if (request?.kind !== "requestPut" && request?.kind !== "requestDeleteRange") continue;
      this.requireInside(request.value.key ?? Uint8Array.of());
      const end = request.kind === "requestDeleteRange" ? request.value.rangeEnd : undefined;
      // A longer end without the prefix is the padding with which the engine tries the size of a request.
      if (end?.length && !end.every((byte) => byte === 0xff)) this.requireInside(end);
    }
  }

  /** Returns a connection that refuses to write outside the prefix, and whose calls end with the signal. */
  async connect(signal?: AbortSignal): Promise<Connected<CtlClient>> {
    const connected = await this.options.connect();
    const { client } = connected;
    const parts: Omit<CtlClient, "setEndpoints"> = {
      endpoints: client.endpoints,
      kv: client.kv,
      lease: client.lease,
      call: async (method, request, options) => {
        if (Object.is(method, KV.methods.txn)) this.#check(request as Init<TxnRequest>);
        return await client.call(method, request, { ...(signal && { signal }), ...options });
      },
      serverStream: (method, request, options) =>
        client.serverStream(method, request, { ...(signal && { signal }), ...options }),
      duplex: (method, options) => client.duplex(method, options),
      isStaleLogin: (error) => client.isStaleLogin(error),
      renewLogin: (logins) => client.renewLogin(logins),
      async [Symbol.asyncDispose]() {},
    };
    return { ...connected, client: parts as CtlClient };
  }

  /** Runs a part of a command, and returns what it prints. */
  async capture(
    shared: Connected<CtlClient>,
    run: (context: CommandContext, connected: Connected<CtlClient>) => Promise<void>,
  ): Promise<Outcome> {
    const context = this.#context;
    const texts = { out: "", err: "" };
    const output = (name: "out" | "err"): Io["out"] => ({
      isTerminal: false,
      write(piece) {
        if (texts[name].length > OUTPUT_CHARS_MAX) return;
        texts[name] += typeof piece === "string" ? piece : fromBytes(piece);
        if (texts[name].length > OUTPUT_CHARS_MAX) texts[name] += "(the rest is left out)\n";
      },
    });
    const io: Io = { ...context.io, out: output("out"), err: output("err"), catchSignals: () => this.options.stop };
    const plain = await openPrinter("simple", { ...io, hex: false });
    let changed = 0;
    const print: Printer["print"] = (kind, answer, options) => {
      if (kind === "changed") changed = (answer as Answers["changed"]).put + (answer as Answers["changed"]).deleted;
      const { kv, prevKv } = kind === "preview" ? (answer as Answers["preview"]) : {};
      if (kv) changed++;
      // Without the earlier value, a preview has only the size.
      const hides = kv && prevKv && [kv, prevKv].some(({ value }) => isSensitive(kv.key, value));
      plain.print(
        kind,
        hides ? ({ ...(answer as Answers["preview"]), prevKv: undefined } as typeof answer) : answer,
        options,
      );
    };
    const timeoutMs = context.flags.changed("command-timeout") ? shared.timeoutMs : BULK_TIMEOUT_MS;
    try {
      await run({ ...context, io }, { ...shared, timeoutMs, printer: { ...plain, print } });
      return { ...texts, changed, isDone: true };
    } catch (error) {
      return { ...texts, changed, err: `${texts.err}Error: ${errorText(error)}\n`, isDone: false };
    }
  }

  /** Tells the terminal, because the browser may have gone. */
  log(text: string): void {
    this.#context.io.err.write(text);
  }
}
