// Opens the source, and serves the page until a signal arrives.
import { readEncryptionConfig } from "@etcd-ts/kubernetes";
import { ERROR, ExitError, keyText } from "@etcd-ts/cli";
import { ALL_KEYS, type Selection } from "@etcd-ts/sources";
import { prefixRange } from "../../args/keys.ts";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { errorText, isDenied, isRefused } from "../../errors.ts";
import { aborted } from "../../failure/aborted.ts";
import { explainedFailure } from "../../failure/outage.ts";
import { openStored } from "../../sources/stored.ts";
import { changeCalls } from "./change-calls.ts";
import { clusterCalls } from "./cluster-calls.ts";
import { listen } from "./http.ts";
import { keyCalls } from "./key-calls.ts";
import { LiveSource } from "./live-source.ts";
import { type Shown, showStored, timelineReader } from "./source.ts";

/** The bundled page, by path; scripts/build/page.mjs defines it. */
declare const __UI_FILES__: Readonly<Record<string, string>> | undefined;

/** The timeline first shows this many revisions. Those of a cluster cost its member time. */
const FIRST_REVISIONS = { live: 10_000, stored: 200_000 };

export interface ServeOptions {
  readonly root: Uint8Array;
  readonly separator: Uint8Array;
  readonly port: number;
  readonly mayWrite: boolean;
  /** Undefined for the cluster. */
  readonly selection: Selection | undefined;
  /** The revision of the cluster at which the page opens; 0 for the latest. */
  readonly revision: number;
  readonly encryptionConfig: string;
}

function sourceCalls(source: Shown, { root, separator, mayWrite, selection }: ServeOptions) {
  const reach = timelineReader(source, prefixRange(root));
  const firstRevisions = FIRST_REVISIONS[selection ? "stored" : "live"];
  return {
    about: () => ({
      title: source.title,
      root: keyText(root),
      separator: keyText(separator),
      mayWrite,
      isLive: selection === undefined,
    }),

    poll: ({ cursor }: { cursor: number }, signal: AbortSignal) => source.poll(cursor, signal),

    /** `from` and `to` are 0 for the default; `moment` is 0 for now. */
    async timeline(request: { from: number; to: number; moment: number }, signal: AbortSignal) {
      const { revision } = await source.poll(0, signal);
      const to = Math.min(request.to || revision, revision);
      const hasMore = await reach(request.from || Math.min(source.timeline.first, revision - firstRevisions), signal);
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
  const { root, separator, mayWrite, selection } = options;
  context.prepare();
  const printer = await context.printer();
  printer.require("report");
  const encryption = await readEncryptionConfig(options.encryptionConfig);
  const open = encryption.opener(io.err);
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
    if (mayWrite || !selection) await connect();
    // After the prompts, because a password may precede a snapshot on standard input.
    // All keys, because a namespace of Kubernetes has its objects in many folders.
    const stored = selection && (await openStored(io, selection, { scope: ALL_KEYS, use: "browsing" }));
    await using source: Shown = stored
      ? await showStored(stored, selection.location, separator)
      : new LiveSource(context, await connect(), root, separator);
    const stop = io.catchSignals();
    await source.poll(0, stop).catch(async (error: unknown) => {
      if (stop.aborted) return;
      const text = await explain(error);
      // The page still shows the members of a cluster that has lost its quorum.
      if (!text.includes("the quorum is lost")) throw new ExitError(ERROR, text, { cause: error });
    });
    if (stop.aborted) return;
    if (stored) {
      const { first, last } = await stored.revisions();
      io.err.write(`The page shows revisions ${Math.max(first, 1)} to ${Math.max(last, 1)}.\n`);
    } else if (options.revision > 0) {
      await source.keys(stop).read({ ...prefixRange(root), revision: options.revision, limit: 1, keysOnly: true });
    }
    const calls: Calls = {
      ...sourceCalls(source, options),
      ...keyCalls(source, separator, open),
      ...clusterCalls(context, connect),
      ...changeCalls(context, { connect, mayWrite, stored: stored && { selection, source: stored }, encryption, stop }),
    };
    const files = typeof __UI_FILES__ === "undefined" ? {} : __UI_FILES__;
    using server = await listen(options.port, { files, calls, explain });
    const url = options.revision > 0 ? `${server.url}#/keys?rev=${options.revision}` : server.url;
    printer.print("report", { text: `${url}\n`, json: { url } });
    if (io.err.isTerminal) io.err.write("Open this address in a browser. Ctrl-C stops the server.\n");
    await aborted(stop);
  } finally {
    await connected?.[Symbol.asyncDispose]();
  }
}
