// Reads snapshots that are compressed or come from standard input or a pipe. Commands need random access, so the stream
// is written to a temporary file.
import fs from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { pipeline } from "node:stream/promises";
import { createGunzip } from "node:zlib";
import { badArgs, EndingHash } from "@etcd-ts/cli";
import { type JobOptions, nearestExisting, OfflineError, offlineErrorText } from "@etcd-ts/server/storage";
import type { CommandContext } from "./context.ts";
import { runJob } from "./run-job.ts";

const GZIP = Buffer.from("1f8b", "hex");
/** Formats that cannot be read here, each with the program that can. */
const UNSUPPORTED_FORMATS: readonly (readonly [magic: Buffer, program: string])[] = [
  [Buffer.from("28b52ffd", "hex"), "zstd"],
  [Buffer.from("fd377a585a00", "hex"), "xz"],
  [Buffer.from("425a68", "hex"), "bzip2"],
];
const STANDARD_INPUT = "standard input";
const MAGIC_BYTES_MAX = 6;
const CHUNK_BYTES = 256 * 1024;

interface InputOptions {
  /** Directory that the command creates. If set, the temporary file goes on the same disk instead of in TMPDIR. */
  readonly dataDir?: string;
  /** Accept a snapshot whose trailing hash is wrong. */
  readonly skipHashCheck?: boolean;
}

/**
 * Calls `use` with a file that has the content of `source`: a path, or `-` for standard input. Regular files that are
 * not compressed, and directories, are passed on as they are.
 */
export async function withSnapshot<T>(
  context: CommandContext,
  source: string,
  use: (file: string) => T | Promise<T>,
  options: InputOptions = {},
): Promise<T> {
  const input = openInput(context, source);
  if (!input) return use(source);
  const name = source === "-" ? STANDARD_INPUT : source;
  const parent = options.dataDir === undefined ? os.tmpdir() : nearestExisting(path.join(options.dataDir, ".."));
  const folder = fs.mkdtempSync(path.join(parent, "etcdutl-"));
  const file = path.join(folder, "snapshot.db");
  let handle: FileHandle | undefined;
  let readable = file;
  try {
    handle = await open(file, "wx+", 0o600);
    if (fs.existsSync("/proc/self/fd")) {
      // Unlink the file now, so that it is freed however the process exits.
      fs.rmSync(folder, { recursive: true });
      readable = `/proc/self/fd/${handle.fd}`;
    }
    const target = { handle, parent, name, checksHash: !options.skipHashCheck };
    await runJob(context, (job) => copy(input, target, job));
    return await use(readable);
  } catch (error) {
    if (!(error instanceof OfflineError)) throw error;
    throw new OfflineError(error.message.replaceAll(readable, name), { cause: error });
  } finally {
    await handle?.close();
    fs.rmSync(folder, { recursive: true, force: true });
  }
}

interface Input {
  readonly pieces: AsyncIterable<Uint8Array>;
  /** 0 if unknown. */
  readonly sizeBytes: number;
}

/** Returns undefined if the command can read the source directly, or if it is missing (the command reports that). */
function openInput({ io }: CommandContext, source: string): Input | undefined {
  if (source === "-") {
    if (io.input.isTerminal) throw badArgs("standard input is a terminal: pass a snapshot, as in `... - <backup.db`");
    return { pieces: io.input.pieces(), sizeBytes: 0 };
  }
  const stat = fs.statSync(source, { throwIfNoEntry: false });
  if (!stat || stat.isDirectory() || (stat.isFile() && !isCompressed(source))) return undefined;
  const pieces = fs.createReadStream(source, { highWaterMark: CHUNK_BYTES });
  return { pieces, sizeBytes: stat.isFile() ? stat.size : 0 };
}

const startsWith = (head: Uint8Array, magic: Buffer): boolean => magic.equals(head.subarray(0, magic.length));

function isCompressed(file: string): boolean {
  const head = Buffer.alloc(MAGIC_BYTES_MAX);
  try {
    const descriptor = fs.openSync(file, "r");
    fs.readSync(descriptor, head);
    fs.closeSync(descriptor);
  } catch {
    // The command reports the error with etcd's text.
    return false;
  }
  return [GZIP, ...UNSUPPORTED_FORMATS.map(([magic]) => magic)].some((magic) => startsWith(head, magic));
}

interface Target {
  readonly handle: FileHandle;
  /** Folder of the file, for messages. */
  readonly parent: string;
  /** Name of the source in messages. */
  readonly name: string;
  readonly checksHash: boolean;
}

async function copy({ pieces, sizeBytes }: Input, target: Target, { signal, onProgress }: JobOptions): Promise<void> {
  const { handle, parent, name, checksHash } = target;
  const check = new EndingHash();
  const counted = async function* (): AsyncGenerator<Uint8Array> {
    let doneBytes = 0;
    for await (const piece of pieces) {
      doneBytes += piece.length;
      onProgress?.({ what: "reading", doneBytes, totalBytes: sizeBytes });
      yield piece;
    }
  };
  const write = async (content: AsyncIterable<Uint8Array>): Promise<void> => {
    for await (const piece of content) {
      if (checksHash) check.update(piece);
      for (let done = 0; done < piece.length; ) done += (await handle.write(piece, done)).bytesWritten;
    }
  };
  const source = counted();
  try {
    const { head, whole } = await peek(source);
    refuseUnsupportedFormat(head, name);
    if (startsWith(head, GZIP)) {
      await pipeline(whole, createGunzip({ chunkSize: CHUNK_BYTES }), write, { signal });
    } else await pipeline(whole, write, { signal });
  } catch (error) {
    if (error instanceof OfflineError) throw error;
    const { code = "", message } = error as NodeJS.ErrnoException;
    const hint = parent === os.tmpdir() ? ": set TMPDIR to a folder on a larger disk" : "";
    const text = code.startsWith("Z_")
      ? `${name} is damaged or incomplete: ${message}`
      : code === "ENOSPC"
        ? `the disk of ${parent} has no space for the content of ${name}${hint}`
        : `${name}: ${offlineErrorText(error)}`;
    throw new OfflineError(text, { cause: error });
  } finally {
    // Closes the input if it was not read to its end.
    await source.return(undefined);
  }
  if (!checksHash) return;
  const result = check.result();
  if (result === "differs") throw new OfflineError(`${name} is damaged: its sha256 does not match its content`);
  if (result === "cut") throw new OfflineError(`${name} is incomplete: it ends within a page`);
}

function refuseUnsupportedFormat(head: Uint8Array, name: string): void {
  if (head.length === 0) throw new OfflineError(`${name} is empty`);
  const program = UNSUPPORTED_FORMATS.find(([magic]) => startsWith(head, magic))?.[1];
  if (program === undefined) return;
  const command = `${program} -dc ${name === STANDARD_INPUT ? "" : `${name} `}| etcdutl ... -`;
  throw new OfflineError(`${name} is compressed with ${program}: use \`${command}\``);
}

/** Returns the first bytes of a stream, and the whole stream. */
async function peek(
  pieces: AsyncGenerator<Uint8Array>,
): Promise<{ readonly head: Uint8Array; readonly whole: AsyncIterable<Uint8Array> }> {
  let head: Uint8Array = new Uint8Array(0);
  while (head.length < MAGIC_BYTES_MAX) {
    const { value, done } = await pieces.next();
    if (done) break;
    head = Buffer.concat([head, value]);
  }
  const whole = async function* (): AsyncGenerator<Uint8Array> {
    yield head;
    yield* pieces;
  };
  return { head, whole: whole() };
}
