import {
  badArgs,
  type Command,
  ERROR,
  ExitError,
  exitSilently,
  flag,
  FlagError,
  Flags,
  type Io,
  quote,
  quoteList,
  splitWords,
  usesOwnWords,
  writeLine,
  writeLog,
} from "@etcd-ts/cli";
import type { Watcher } from "@etcd-ts/client";
import { EventTypeInfo, type Init, type WatchCreateRequest, type WatchResponse } from "@etcd-ts/client/wire";
import { childErrorText } from "../failure/child-error.ts";
import { type CommandContext, type Connected, type CtlClient, command } from "../context.ts";
import { errorText } from "../errors.ts";
import { INTERRUPTED, INVALID_INPUT } from "../exit.ts";
import { keyRange } from "../args/keys.ts";
import { enumName } from "../print/answers.ts";

export const watch = () =>
  command("watch", "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]")
    .group("Keys", 7)
    .readsOnly()
    .summary("Print changes of keys as they happen")
    .examples(
      "etcdctl watch foo",
      "etcdctl watch --prefix /config/ --rev=5",
      "etcdctl watch foo -- sh -c 'echo $ETCD_WATCH_VALUE'",
      "etcdctl watch -i",
    )
    .completes("key", "key")
    .takesRangeAt(0)
    .flags(
      flag.bool("interactive", "read watch requests from standard input", { short: "i" }),
      flag.bool("prefix", "watch all keys that start with KEY"),
      flag.int64("rev", "start at this revision"),
      flag.bool("prev-kv", "print the previous key-value pair too"),
      flag.bool("progress-notify", "print periodic progress notifications of the server"),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const environment = keysFromEnvironment(io.env);
      if (flags.bool("interactive")) return runInteractive(context, environment);
      const words = watchWords(io.argv, args, environment);
      await using connected = await context.connectFully();
      await follow(context, connected, createRequest(flags, words.keys), words.command);
      throw new ExitError(INTERRUPTED, "watch is canceled by the server");
    });

/** The positional arguments of a watch. */
export interface WatchWords {
  /** KEY, or KEY and RANGE_END. */
  readonly keys: readonly string[];
  /** The command to run for each event; empty if there is none. */
  readonly command: readonly string[];
}

const BAD_COUNT = "bad number of arguments";
const CONFLICTING_KEY = `${BAD_COUNT} (found conflicting environment key)`;
const NO_COMMAND = `${BAD_COUNT} (found separator --, but no commands)`;

/** Keys from ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END. @throws ExitError if only the latter is set */
function keysFromEnvironment(env: Io["env"]): readonly string[] {
  const key = env.ETCDCTL_WATCH_KEY ?? "";
  const end = env.ETCDCTL_WATCH_RANGE_END ?? "";
  if (key === "" && end !== "") {
    throw badArgs(`ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=${quote(end)}`);
  }
  return key === "" ? [] : end === "" ? [key] : [key, end];
}

/**
 * Splits a command line into keys and a command to run.
 * @param argv the whole line, in which `--` is still present
 * @param args its words without flags and `--`
 * @throws ExitError 128
 */
export function watchWords(
  argv: readonly string[],
  args: readonly string[],
  environment: readonly string[],
): WatchWords {
  const start = argv.indexOf("watch");
  const own = start < 0 ? argv : argv.slice(start + 1);
  if (own.length === 0 && environment.length === 0) throw badArgs(BAD_COUNT);
  const separator = own.indexOf("--");
  const command = separator < 0 ? [] : own.slice(separator + 1);
  if (separator >= 0 && command.length === 0) throw badArgs(NO_COMMAND);
  const keys = args.slice(0, args.length - command.length);
  if (keys.length > 0 && environment.length > 0) throw badArgs(CONFLICTING_KEY);
  return { keys: [...environment, ...keys], command };
}

/** @throws ExitError 128 */
function createRequest(flags: Flags, keys: readonly string[]): Init<WatchCreateRequest> {
  const [key, end] = keys;
  if (key === undefined) throw badArgs(BAD_COUNT);
  const prefix = flags.bool("prefix");
  // As in etcdctl 3.5, with more than two arguments only the first key is watched.
  const rangeEnd = keys.length === 2 ? end : undefined;
  if (rangeEnd !== undefined && prefix) throw badArgs("`range_end` and `--prefix` are mutually exclusive");
  return {
    ...keyRange(key, rangeEnd, prefix, false),
    startRevision: flags.number("rev"),
    prevKv: flags.bool("prev-kv"),
    progressNotify: flags.bool("progress-notify"),
  };
}

/** Prints responses until the watch ends. @param onCreated called when the server has created the watch */
async function follow(
  context: CommandContext,
  { client, printer }: Connected<CtlClient>,
  request: Init<WatchCreateRequest>,
  command: readonly string[],
  onCreated?: (watcher: Watcher) => void,
): Promise<void> {
  const { io } = context;
  /** The next revision to receive; 0 until the server reports the current one. */
  let next = request.startRevision ?? 0;
  // The watcher resumes after the last progress notification, so `next` must follow those too.
  // An interactive watch could not tell them from the answers to `progress`.
  const hidesProgress = !request.progressNotify && !context.flags.bool("interactive");
  const withProgress = hidesProgress ? { ...request, progressNotify: true } : request;
  const watcher = client.kv.watch(withProgress, {
    requireLeader: true,
    createdNotify: true,
    onReconnect: () => reportResumed(io, next),
  });
  for await (const response of watcher) {
    if (response.created && !response.canceled) {
      if (next === 0) next = (response.header?.revision ?? 0) + 1;
      onCreated?.(watcher);
      continue;
    }
    const isProgress = response.events.length === 0 && !response.canceled;
    if (!(isProgress && hidesProgress)) show(context, printer, response, next);
    // A response without events is a progress notification: all events up to its revision have been sent.
    if (!response.canceled) {
      const seen = response.events.at(-1)?.kv?.modRevision ?? response.header?.revision ?? 0;
      next = Math.max(next, seen + 1);
    }
    for (const event of command.length > 0 ? response.events : []) {
      const env = {
        ETCD_WATCH_REVISION: String(response.header?.revision ?? 0),
        ETCD_WATCH_EVENT_TYPE: quote(enumName(EventTypeInfo, event.type)),
        ETCD_WATCH_KEY: quote(event.kv?.key ?? ""),
        ETCD_WATCH_VALUE: quote(event.kv?.value ?? ""),
      };
      const problem = childErrorText(await io.run({ words: command, env }));
      if (problem === undefined) continue;
      io.err.write(`command ${quoteList(command)} error (${problem})\n`);
      throw exitSilently(ERROR, `command ${quoteList(command)} error (${problem})`);
    }
  }
}

/** Reports a resumed watch: as a sentence on a terminal, as a log line elsewhere. */
function reportResumed(io: Io, revision: number): void {
  if (usesOwnWords(io)) io.err.write(`watch: connection lost; resuming from revision ${revision}\n`);
  else writeLog(io, "info", "command/watch.go", "connection lost; watch resumed", { revision }, "client");
}

/** @param next the next revision to receive */
function show(context: CommandContext, printer: Connected["printer"], response: WatchResponse, next: number): void {
  const { io } = context;
  const { header, events, canceled, created, compactRevision } = response;
  if (canceled) {
    writeLine(io.err, `watch was canceled (${cancelText(response)})`);
    if (compactRevision > 0 && usesOwnWords(io)) {
      const last = compactRevision - 1;
      const missed = next === last ? `revision ${last} is` : `revisions ${next} to ${last} are`;
      io.err.write(`watch: ${missed} compacted and cannot be shown; continue with --rev=${compactRevision}\n`);
    }
  } else if (events.length === 0 && header && header.revision > 0) {
    io.out.write(`progress notify: ${header.revision}\n`);
  }
  // For a refused watch etcdctl 3.5 prints an empty response.
  const isRefused = created && canceled;
  printer.print("watch", {
    header: isRefused ? undefined : header,
    events: isRefused ? undefined : events,
    compactRevision: isRefused ? 0 : compactRevision,
    canceled,
    created: false,
  });
}

function cancelText({ compactRevision, cancelReason }: WatchResponse): string {
  if (compactRevision > 0) return "etcdserver: mvcc: required revision has been compacted";
  return cancelReason === "" ? "etcdserver: mvcc: required revision is a future revision" : cancelReason;
}

/**
 * Runs `watch -i`: each input line `watch ...` opens another watch; `progress` requests a progress notification from
 * all open watches.
 */
async function runInteractive(context: CommandContext, environment: readonly string[]): Promise<void> {
  const { io } = context;
  await using connected = await context.connectFully();
  const progress: (() => void)[] = [];
  let isOver = false;
  const { promise: failed, reject: fail } = Promise.withResolvers<never>();
  failed.catch(() => {});
  const open = (request: Init<WatchCreateRequest>, command: readonly string[]): void => {
    let created: Watcher | undefined;
    let isProgressPending = false;
    const following = follow(context, connected, request, command, (watcher) => {
      created = watcher;
      if (isProgressPending) watcher.requestProgress();
      isProgressPending = false;
    });
    progress.push(() => {
      if (created) created.requestProgress();
      else isProgressPending = true;
    });
    following.catch((error: unknown) => {
      // A failed exec command ends the program; a broken watch does not affect the other watches.
      if (error instanceof ExitError) fail(error);
      else if (!isOver) writeLine(io.err, `watch was canceled (${errorText(error)})`);
    });
  };
  const readLines = async (): Promise<void> => {
    for await (const line of io.input.lines()) {
      const words = splitWords(line);
      if (words === undefined) throw new ExitError(INVALID_INPUT, "invalid syntax");
      const [first, ...rest] = words;
      if (first === undefined) writeLine(io.err, `Invalid command: ${line} (watch and progress supported)`);
      else if (first === "progress") for (const request of progress) request();
      else if (first !== "watch") writeLine(io.err, `Invalid command ${line} (only support watch)`);
      else if (rest.length === 0 && environment.length === 0) {
        writeLine(io.err, `Invalid command ${line} (command type or key is not provided)`);
      } else {
        const request = watch();
        const { keys, command } = interactiveWords(request, rest, environment);
        try {
          request.refuseMisspeltFlag();
          open(createRequest(new Flags(request), keys), command);
        } catch (error) {
          writeLine(io.err, `Invalid command ${line} (${errorText(error)})`);
        }
      }
    }
    throw new ExitError(INVALID_INPUT, "error reading watch request line: EOF");
  };
  try {
    await Promise.race([readLines(), failed]);
  } finally {
    isOver = true;
  }
}

/** @throws ExitError 128 */
function interactiveWords(
  request: Command<CommandContext>,
  words: readonly string[],
  environment: readonly string[],
): WatchWords {
  const separator = words.indexOf("--");
  if (separator >= 0 && separator === words.length - 1) throw badArgs(NO_COMMAND);
  let args: readonly string[];
  try {
    args = request.readFlags(words);
  } catch (error) {
    throw error instanceof FlagError ? badArgs(error.message) : error;
  }
  if (args.length === 0 && environment.length === 0) throw badArgs(BAD_COUNT);
  return watchWords(["watch", ...words], args, environment);
}
