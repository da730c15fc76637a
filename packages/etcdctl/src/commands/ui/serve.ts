// Opens the source, and serves the page until a signal arrives.
import { readEncryptionConfig } from "@etcd-ts/kubernetes";
import { aborted, ERROR, etcdctlName, ExitError, keyText, terminalText } from "@etcd-ts/cli";
import { ALL_KEYS, type Selection } from "@etcd-ts/sources";
import { prefixRange } from "../../args/keys.ts";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { errorText, isDenied, isRefused, kindOf } from "../../errors.ts";
import { explainedFailure, findingsIn } from "../../failure/outage.ts";
import { type ClusterKeys, clusterKeys } from "../../sources/cluster-keys.ts";
import { openStored } from "../../sources/stored.ts";
import { clusterCalls } from "./cluster-calls.ts";
import { Comparison } from "./comparison.ts";
import { DeletionFinder, deletionCalls } from "./deletion-calls.ts";
import { editCalls } from "./edit-calls.ts";
import { historyCalls } from "./history-calls.ts";
import { listen } from "./http.ts";
import { keyCalls } from "./key-calls.ts";
import { clusterTitle, LiveSource } from "./live-source.ts";
import { revertCalls } from "./revert-calls.ts";
import { type PollRequest, type Shown, timelineReader } from "./source.ts";
import { showStored } from "./stored-source.ts";
import { timeCalls } from "./time-calls.ts";
import { UndoLog } from "./undo-log.ts";
import { valueCalls } from "./value-calls.ts";
import { Writing } from "./writing.ts";

/** The bundled page, by path; scripts/build/page.mjs defines it. */
declare const __UI_FILES__: Readonly<Record<string, string>> | undefined;

/** Returns the files of the page, whose texts then name the program as it is installed. */
function pageFiles(): Record<string, string> {
  const files = Object.entries(typeof __UI_FILES__ === "undefined" ? {} : __UI_FILES__);
  return Object.fromEntries(files.map(([name, text]) => [name, text.replaceAll(/\betcdctl(?= )/g, etcdctlName)]));
}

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

function sourceCalls(context: CommandContext, shown: Shown, { root, separator, mayWrite, selection }: ServeOptions) {
  const { kind, untilMs } = shown.source.about;
  return {
    about: () => ({
      title: shown.title,
      root: keyText(root),
      separator: keyText(separator),
      mayWrite,
      isLive: selection === undefined,
      kind,
      /** When a backup ends, unless an earlier restore point was chosen. */
      untilMs: (selection?.revision ?? selection?.time) === undefined ? untilMs : undefined,
      /** The live cluster. */
      cluster: clusterTitle(context),
      notices: shown.notices,
    }),
    poll: (request: PollRequest, signal: AbortSignal) => shown.poll(request, signal),
  };
}

/** What etcd's refusals of a write mean. */
const REFUSALS: Readonly<Record<string, string>> = {
  RequestTooLarge: "the value is larger than the cluster accepts, which is 1.5 MiB by default",
  NoSpace: "the cluster is full (NOSPACE), and refuses writes: run etcdctl space recover",
  LeaseTTLTooLarge: "the TTL is too long: etcd accepts up to 9,000,000,000 seconds",
};

interface Parts {
  readonly shown: Shown;
  readonly writing: Writing;
  readonly undoLog: UndoLog;
  readonly cluster: (signal: AbortSignal) => Promise<ClusterKeys>;
}

function callsOf(context: CommandContext, options: ServeOptions, { shown, writing, undoLog, cluster }: Parts) {
  const { root, separator, selection } = options;
  const { connect, encryption } = writing.options;
  const comparison = new Comparison(shown, cluster, encryption.opener(context.io.err));
  const reach = timelineReader(shown, prefixRange(root));
  const finder = new DeletionFinder(shown, { root, separator, encryption, reach, connect });
  return {
    ...sourceCalls(context, shown, options),
    ...keyCalls(shown, separator, comparison),
    ...valueCalls(shown, options, comparison, connect),
    ...historyCalls(shown, comparison),
    ...timeCalls(shown, root, reach, finder),
    ...deletionCalls(shown, finder, connect),
    ...clusterCalls(context, connect),
    ...revertCalls(context, { writing, shown, finder, undoLog, selection }),
    ...editCalls(writing, undoLog),
  };
}

/** What the page may call. */
export type Calls = ReturnType<typeof callsOf>;

export async function serve(context: CommandContext, options: ServeOptions): Promise<void> {
  const { io } = context;
  const { root, separator, mayWrite, selection } = options;
  context.prepare();
  const printer = await context.printer();
  printer.require("report");
  const encryption = await readEncryptionConfig(options.encryptionConfig);
  if (mayWrite) await context.permitChange();
  // A snapshot or backup needs a cluster only to compare with it, and to bring keys back.
  let connected: Connected<CtlClient> | undefined;
  let connecting: Promise<Connected<CtlClient>> | undefined;
  const connect = async (): Promise<Connected<CtlClient>> => {
    connecting ??= context.connectFully({ isProbe: true, cluster: "followed" }).catch((error: unknown) => {
      connecting = undefined;
      throw error;
    });
    connected = await connecting;
    return connected;
  };
  const cluster = async (signal: AbortSignal) => clusterKeys(context.flags, await connect(), { signal });
  const diagnose = async (error: unknown): Promise<unknown> => (connected ? explainedFailure(connected, error) : error);
  const textOf = (error: unknown, explained: unknown): string => {
    if (isRefused(error) && !isDenied(error)) return "this cluster requires a login: start etcdctl ui with --user";
    if (isDenied(error)) return "permission denied: no role of this user grants that access to all of these keys";
    if (explained === error) return REFUSALS[kindOf(error) ?? ""] ?? errorText(error);
    return errorText(explained).replace(errorText(error), "the cluster does not answer");
  };
  const explain = async (error: unknown): Promise<string> => textOf(error, await diagnose(error));
  try {
    if (mayWrite || !selection) await connect();
    // After the prompts, because a password may precede a snapshot on standard input.
    // All keys, because a namespace of Kubernetes has its objects in many folders.
    const stored = selection && (await openStored(io, selection, { scope: ALL_KEYS, use: "browsing" }));
    const stop = io.catchSignals();
    await using source: Shown = stored
      ? await showStored(stored, { ...selection, root: prefixRange(root), separator, cluster, explain, stop })
      : new LiveSource(context, await connect(), root, separator);
    await source.poll({ cursor: 0 }, stop).catch(async (error: unknown) => {
      if (stop.aborted) return;
      const explained = await diagnose(error);
      // The page still shows the members of a cluster that has lost its quorum.
      if (findingsIn(explained)?.some((finding) => finding?.step === "no leader")) return;
      throw new ExitError(ERROR, textOf(error, explained), { cause: explained });
    });
    if (stop.aborted) return;
    if (stored) {
      const { first, last } = await stored.revisions();
      io.err.write(`The page shows revisions ${Math.max(first, 1)} to ${Math.max(last, 1)}.\n`);
      for (const notice of source.notices) io.err.write(`${terminalText(notice)}\n`);
    } else if (options.revision > 0) {
      await source.keys(stop).read({ ...prefixRange(root), revision: options.revision, limit: 1, keysOnly: true });
    }
    using undoLog = new UndoLog();
    const writing = new Writing(context, { connect, mayWrite, root, encryption, stop });
    const calls = callsOf(context, options, { shown: source, writing, undoLog, cluster });
    const files = pageFiles();
    using server = await listen(options.port, { files, calls, explain });
    const url = options.revision > 0 ? `${server.url}#/time?rev=${options.revision}` : server.url;
    printer.print("report", { text: `${url}\n`, json: { url } });
    io.err.write("Open this address in a browser. Ctrl-C stops the server.\n");
    await aborted(stop);
  } finally {
    await connected?.[Symbol.asyncDispose]();
  }
}
