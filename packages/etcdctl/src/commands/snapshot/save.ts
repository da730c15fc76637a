import fs from "node:fs";
import {
  badArgs,
  bar,
  EndingHash,
  PartFile,
  ExitError,
  flag,
  humanBytes,
  isBucketAddress,
  isTty,
  onlyArgument,
  startProgress,
  storeFlag,
  writeLog,
} from "@etcd-ts/cli";
import { Code, Maintenance } from "@etcd-ts/client/wire";
import { attemptText } from "../../connect/attempt-log.ts";
import { type CommandContext, type Connected, type ConnectOptions, type CtlClient, command } from "../../context.ts";
import { errorText, exitWith, isRpcError } from "../../errors.ts";
import { BAD_CONNECTION, INTERRUPTED } from "../../exit.ts";
import { Patience } from "./busy-member.ts";
import { compressed } from "./gzip.ts";
import { healthyEndpoint, oneEndpointAdvice } from "./healthy-endpoint.ts";
import { checkLeader } from "./leader-check.ts";
import { refuseSpecialFile } from "./special-file.ts";

const PROGRESS_INTERVAL_MS = 100;
/** Time without any data after which the command checks that the member answers at all. */
const PROBE_AFTER_MS = 1_000;

/** Writes to FILE.part, checks the SHA-256 at the end, syncs and renames; a failure leaves no file behind. */
export const snapshotSave = () =>
  command("save", "<filename>")
    .prints((_, [file]) => (file === "-" ? "result" : "report"))
    .readsOnly()
    .summary("Save a snapshot of a member's database to a file")
    .description(
      "With `-` the snapshot goes to standard output. etcdutl reads compressed snapshots as they are.\n" +
        "With s3://BUCKET/KEY it goes to a bucket, where it appears only after its sha256 has been checked.\n" +
        "The command warns if the member has no leader, because its data may then be outdated.",
    )
    .examples("etcdctl snapshot save backup.db", "etcdctl snapshot save --compress - | ssh host 'cat >backup.db.gz'")
    .flags(
      flag.bool("compress", "compress the snapshot with gzip", { isExtra: true }),
      flag.bool("require-leader", "fail if the member has no leader, instead of warning", { isExtra: true }),
      storeFlag(),
    )
    .completes("file")
    .run(async (context, args) => {
      const file = onlyArgument(args, "snapshot save expects one argument");
      const { io } = context;
      if (context.flags.isTyped("s3-endpoint") && !isBucketAddress(file))
        throw badArgs(`--s3-endpoint requires an address such as s3://BUCKET/KEY, but ${file} is not one`);
      const listed = await context.endpoints();
      if (listed.length !== 1 && !context.savedContext()?.hasOwnEndpoints) {
        await context.printer();
        const text = `snapshot must be requested to one selected node, not multiple [${listed.join(" ")}]`;
        const advice = io.err.isTerminal ? await oneEndpointAdvice(context, listed, file) : undefined;
        throw new ExitError(INTERRUPTED, text, { advice });
      }
      if (file === "-") {
        if (isTty(io.out)) throw badArgs("standard output is a terminal: redirect it to a file or a pipe");
      } else refuseSpecialFile(file);
      // Scripts get etcd's error, which comes after the download.
      if (io.err.isTerminal && fs.existsSync(file) && fs.lstatSync(file).isDirectory())
        throw new ExitError(INTERRUPTED, `${file} is a directory: name a file in it`);
      const patience = new Patience(context);
      const endpoints = listed.length === 1 ? listed : [await patience.retry(listed, () => healthyEndpoint(context))];
      const check = new EndingHash();
      const cluster = listed.length === 1 ? "any" : "one";
      const options: ConnectOptions = { endpoints, cluster, logger: "client", hasAnswered: () => check.size > 0 };
      await using connected = await patience.retry(endpoints, () => connect(context, options));
      const source = { ...connected, patience, check };
      if (file === "-") {
        await save(context, source, (piece) => io.out.write(piece));
        return;
      }
      if (isBucketAddress(file)) {
        const { upload } = await import("./upload.ts");
        const place = { location: file, s3Endpoint: context.flags.string("s3-endpoint") };
        await upload(context, place, (signal) => contentOf(context, { ...source, signal }));
      } else await saveToFile(context, source, { file, endpoint: endpoints[0] });
      writeLog(io, "info", "snapshot/v3_snapshot.go:97", "saved", { path: file });
      io.out.write(`Snapshot saved at ${file}\n`);
      if (io.err.isTerminal && /\.(?:t?gz|gzip|zip|zst|xz|bz2)$/i.test(file) && !context.flags.changed("compress"))
        io.err.write("Note: despite its name, the file is not compressed. For gzip, add --compress.\n");
    });

type Source = Connected<CtlClient> & {
  readonly patience: Patience;
  readonly check: EndingHash;
  readonly signal?: AbortSignal;
};

async function saveToFile(
  context: CommandContext,
  source: Source,
  { file, endpoint }: { readonly file: string; readonly endpoint: string | undefined },
): Promise<void> {
  const { io } = context;
  const start = io.now();
  await using part = await PartFile.create(file, { name: "snapshot save", exitCode: INTERRUPTED });
  writeLog(io, "info", "snapshot/v3_snapshot.go:65", "created temporary db file", { path: part.path });
  const size = await save(context, source, (piece) => part.write(piece));
  await part.sync();
  const fields = { endpoint, size: humanBytes(size), took: ago(io.now() - start) };
  writeLog(io, "info", "snapshot/v3_snapshot.go:88", "fetched snapshot", fields);
  await part.publish();
}

function contentOf(context: CommandContext, source: Source): AsyncIterable<Uint8Array> {
  const pieces = download(context, source);
  return context.flags.bool("compress") ? compressed(pieces) : pieces;
}

/** Downloads the snapshot, compresses it if requested, and passes it to `write`. @returns its uncompressed size */
async function save(context: CommandContext, source: Source, write: (piece: Uint8Array) => void): Promise<number> {
  for await (const piece of contentOf(context, source)) write(piece);
  return source.check.size;
}

/** Unlike other commands, this one has a single exit code for all failures of the client. */
const connect = (context: CommandContext, options: ConnectOptions): Promise<Connected<CtlClient>> =>
  context.connectFully(options).catch((error: unknown) => {
    if (!(error instanceof ExitError) || error.exitCode !== BAD_CONNECTION) throw error;
    throw new ExitError(INTERRUPTED, error.message, { cause: error });
  });

/** Yields the snapshot and checks the hash at its end. @throws ExitError 5 */
async function* download(
  context: CommandContext,
  { client, timeoutMs, tls, patience, check, signal }: Source,
): AsyncGenerator<Uint8Array> {
  const { flags, io } = context;
  const isRequired = flags.bool("require-leader");
  const logAsClient = (level: "info" | "warn" | "error", where: string, message: string, fields = {}): void => {
    // On a terminal, the command's own error says the same.
    if (!io.err.isTerminal) writeLog(io, level, `v3/${where}`, message, fields, "client");
  };
  const reportOpened = (): void => {
    logAsClient("info", "maintenance.go:212", "opened snapshot stream; downloading");
    writeLog(io, "info", "snapshot/v3_snapshot.go:73", "fetching snapshot", { endpoint: client.endpoints[0] });
  };
  const progress = await startProgress(io, "Saving");
  let shownMs = 0;
  const unreachable = new AbortController();
  const hasLimit = flags.changed("command-timeout");
  const limitMs = hasLimit ? timeoutMs : undefined;
  // The download may take any time, and so may a busy member. Only a failed connection ends the wait.
  const probe = async (): Promise<void> => {
    while (check.size === 0 && !unreachable.signal.aborted) {
      const error = await client.call(Maintenance.methods.status, {}, { timeoutMs, signal: unreachable.signal }).then(
        () => undefined,
        (reason: unknown) => reason,
      );
      if (!isRpcError(error) || error.code !== Code.DeadlineExceeded || check.size > 0) return;
      if (!(await patience.shouldWait(client.endpoints, tls))) throw error;
    }
  };
  const giveUp = (reason: unknown): void => void (check.size === 0 && unreachable.abort(reason));
  const timer = setTimeout(() => hasLimit || void probe().catch(giveUp), PROBE_AFTER_MS);
  try {
    const stop = signal ? AbortSignal.any([signal, unreachable.signal]) : unreachable.signal;
    const options = { ...(hasLimit && { timeoutMs }), signal: stop };
    for await (const { blob, remainingBytes } of client.serverStream(Maintenance.methods.snapshot, {}, options)) {
      const isFirst = check.size === 0;
      if (isFirst) reportOpened();
      check.update(blob);
      // The member answers by now. The check ends before the first write, which a slow pipe blocks beyond its timeout.
      if (isFirst) await checkLeader(context, client, { isRequired, limitMs, signal: unreachable.signal });
      yield blob;
      if (io.now() - shownMs < PROGRESS_INTERVAL_MS) continue;
      shownMs = io.now();
      const total = check.size + Number(remainingBytes);
      progress.update(`Saving ${bar(check.size, total)}  ${humanBytes(check.size)} of ${humanBytes(total)}`);
    }
  } catch (error) {
    if (error instanceof ExitError) throw error;
    const isAnswered = error instanceof Error && error.name === "EtcdError";
    if (check.size === 0 && isAnswered) reportOpened();
    if (check.size > 0 || isAnswered) {
      const text = "failed to receive from snapshot stream; closing";
      logAsClient("warn", "maintenance.go:222", text, { error: errorText(error) });
    } else if (isRpcError(error)) {
      const text = "streamer failed to create ClientStream";
      logAsClient("error", "retry_interceptor.go:130", text, { error: attemptText(error) });
    }
    const { failure } = patience;
    if (!io.err.isTerminal || !failure) throw exitWith(INTERRUPTED, error);
    throw exitWith(INTERRUPTED, error, () => `no snapshot was saved: ${failure.endpoint}: ${failure.problem}`);
  } finally {
    clearTimeout(timer);
    unreachable.abort();
    progress.stop();
  }
  logAsClient("info", "maintenance.go:220", "completed snapshot read; closing");
  const result = check.result();
  if (result === "matches") return;
  const text =
    result === "differs"
      ? "sha256 checksum does not match: the download is damaged"
      : `sha256 checksum not found [bytes: ${check.size}]`;
  throw new ExitError(INTERRUPTED, text);
}

/** Formats a duration as in etcd's "fetched snapshot" log line: `now`, `3 seconds ago`. */
function ago(ms: number): string {
  const seconds = Math.floor(ms / 1000);
  if (seconds < 1) return "now";
  const minutes = Math.floor(seconds / 60);
  const [count, unit] = minutes < 1 ? [seconds, "second"] : [minutes, "minute"];
  return `${count} ${unit}${count === 1 ? "" : "s"} ago`;
}
