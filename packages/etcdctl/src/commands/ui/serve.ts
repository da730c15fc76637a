// Opens the source, and serves the page until a signal arrives.
import { readEncryptionConfig } from "@etcd-ts/kubernetes";
import { ERROR, ExitError, keyText } from "@etcd-ts/cli";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { errorText, isDenied, isRefused } from "../../errors.ts";
import { aborted } from "../../failure/aborted.ts";
import { explainedFailure } from "../../failure/outage.ts";
import { changeCalls } from "./change-calls.ts";
import { clusterCalls } from "./cluster-calls.ts";
import { FileSource } from "./file-source.ts";
import { listen } from "./http.ts";
import { keyCalls } from "./key-calls.ts";
import { LiveSource } from "./live-source.ts";
import type { Source } from "./source.ts";

/** The bundled page, by path; scripts/page.mjs defines it. */
declare const __UI_FILES__: Readonly<Record<string, string>> | undefined;

/**
 * The timeline first shows this many revisions of a cluster. For a watch, etcd reads all revisions up to the latest
 * again for each thousand that it sends.
 */
const FIRST_REVISIONS = 10_000;

export interface ServeOptions {
  readonly root: Uint8Array;
  readonly separator: Uint8Array;
  readonly port: number;
  readonly mayWrite: boolean;
  readonly from: string | undefined;
  readonly encryptionConfig: string;
}

function sourceCalls(source: Source, { root, separator, mayWrite, from }: ServeOptions) {
  return {
    about: () => ({
      title: source.title,
      root: keyText(root),
      separator: keyText(separator),
      mayWrite,
      isLive: from === undefined,
    }),

    poll: ({ cursor }: { cursor: number }, signal: AbortSignal) => source.poll(cursor, signal),

    /** `from` and `to` are 0 for the default; `moment` is 0 for now. */
    async timeline(request: { from: number; to: number; moment: number }, signal: AbortSignal) {
      const { revision } = await source.poll(0, signal);
      const to = Math.min(request.to || revision, revision);
      const hasMore = await source.reach(
        request.from || Math.min(source.timeline.first, revision - FIRST_REVISIONS),
        signal,
      );
      const { first } = source.timeline;
      const from = Math.min(Math.max(request.from, first), to);
      return { from, to, hasEarlier: hasMore || from > first, ...source.timeline.view({ ...request, from, to }) };
    },
  };
}

/** What the page may call. */
export type Calls = ReturnType<typeof sourceCalls> &
  ReturnType<typeof keyCalls> &
  ReturnType<typeof clusterCalls> &
  ReturnType<typeof changeCalls>;

export async function serve(context: CommandContext, options: ServeOptions): Promise<void> {
  const { io } = context;
  const { root, separator, mayWrite, from } = options;
  context.prepare();
  const printer = await context.printer();
  printer.require("report");
  const open = (await readEncryptionConfig(options.encryptionConfig)).opener(io.err);
  if (mayWrite) await context.permitChange();
  // A snapshot or backup needs a cluster only to bring keys back.
  let connected: Connected<CtlClient> | undefined;
  const connect = async (): Promise<Connected<CtlClient>> => {
    connected ??= await context.connectFully({ isProbe: true });
    return connected;
  };
  const explain = async (error: unknown): Promise<string> => {
    if (isRefused(error) && !isDenied(error)) return "this cluster requires a login: start etcdctl ui with --user";
    if (isDenied(error)) return "permission denied: no role of this user grants that access to all of these keys";
    const explained = connected ? await explainedFailure(connected, error) : error;
    if (explained === error) return errorText(error);
    return errorText(explained).replace(errorText(error), "the cluster does not answer");
  };
  try {
    const file = from === undefined ? undefined : new FileSource(from, separator);
    using source: Source = file ?? new LiveSource(context, await connect(), root, separator);
    if (mayWrite) await connect();
    // After the prompts. From here on, Ctrl-C must not leave a temporary file behind.
    const stop = io.catchSignals();
    await file?.load(context, stop);
    await source.poll(0, stop).catch(async (error: unknown) => {
      if (stop.aborted) return;
      const text = await explain(error);
      // The page still shows the members of a cluster that has lost its quorum.
      if (!text.includes("the quorum is lost")) throw new ExitError(ERROR, text, { cause: error });
    });
    if (stop.aborted) return;
    if (file) io.err.write(`The page shows revisions ${file.timeline.first} to ${file.revision}.\n`);
    const calls: Calls = {
      ...sourceCalls(source, options),
      ...keyCalls(source, separator, open),
      ...clusterCalls(context, connect),
      ...changeCalls(context, { connect, mayWrite, file, stop }),
    };
    const files = typeof __UI_FILES__ === "undefined" ? {} : __UI_FILES__;
    using server = await listen(options.port, { files, calls, explain });
    printer.print("report", { text: `${server.url}\n`, json: { url: server.url } });
    if (io.err.isTerminal) io.err.write("Open this address in a browser. Ctrl-C stops the server.\n");
    await aborted(stop);
  } finally {
    await connected?.[Symbol.asyncDispose]();
  }
}
