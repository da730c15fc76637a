/**
 * Appends the lines of the audit log to a file. All I/O is asynchronous, so a slow disk does not hold up the member.
 * Lines that cannot be written or held are counted, and a marker takes their place.
 */
import { constants, type Stats } from "node:fs";
import fs, { type FileHandle } from "node:fs/promises";
import path from "node:path";
import type { Clock, Timer } from "./lib/clock.ts";
import { fileErrorText } from "./lib/go-errors.ts";
import type { Logger } from "./lib/log.ts";
import { backupPath, compressFile, expiredBackups, mustRotate, type RotationConfig } from "./log-rotation.ts";

/** Lines are collected for this long, and then written together. */
const BATCH_MS = 10;
/** A longer backlog is written in pieces of about this size. */
const BATCH_CHARS = 256 * 1024;
/** Lines beyond this size are dropped until the disk has caught up. */
const WAITING_CHARS_MAX = 16 * 1024 * 1024;
/** Interval of attempts after a failed write, and of checks whether another program has moved the file. */
const RETRY_MS = 1000;
/** A stop waits this long for the disk. */
const CLOSE_MS = 2000;
/** How much of the end of an existing file is read at the start. */
const TAIL_BYTES = 1024 * 1024;
const NEWLINE = 10;

/** Without O_NONBLOCK, a pipe that nobody reads would occupy a thread for ever. */
const APPEND = constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | constants.O_NONBLOCK;

export interface AuditFileOptions {
  readonly file: string;
  readonly rotation: RotationConfig | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the line that stands for lost ones. */
  marker(lines: number): string;
}

/** Lines to be written, and the number of those that were lost just before them. */
interface Batch {
  text: string;
  lines: number;
  lostBefore: number;
}

export class AuditFile {
  writtenLines = 0;
  lostLines = 0;
  /** The end of the file as it was found. */
  tail = "";
  readonly #options: AuditFileOptions;
  #open: { readonly handle: FileHandle; readonly stats: Stats; bytes: number; checkedMs: number } | undefined;
  readonly #batches: Batch[] = [];
  #waitingChars = 0;
  /** Lines lost after the last batch. */
  #dropped = 0;
  /** The file ends within a line. */
  #isCutOff = false;
  #isFailing = false;
  #isClosed = false;
  #timer: Timer | undefined;
  #writing: Promise<void> | undefined;
  #tidying: Promise<void> = Promise.resolve();

  private constructor(options: AuditFileOptions) {
    this.#options = options;
  }

  /** Rejects if the file cannot be opened, unless that is for lack of space or of a pipe's reader. */
  static async open(options: AuditFileOptions): Promise<AuditFile> {
    const log = new AuditFile(options);
    try {
      const { stats } = await log.#opened();
      if (stats.isFile()) log.tail = await readTail(options.file, stats.size);
      log.#isCutOff = log.tail !== "" && !log.tail.endsWith("\n");
    } catch (error) {
      if (!["ENOSPC", "EDQUOT", "ENXIO"].includes((error as NodeJS.ErrnoException).code ?? "")) {
        throw new Error(`--audit-log: ${fileErrorText("open", options.file, error)}`);
      }
    }
    return log;
  }

  /** `line` ends with a newline. */
  write(line: string): void {
    if (this.#waitingChars >= WAITING_CHARS_MAX) {
      if (this.#dropped++ === 0) this.#report(new Error("the disk does not keep up"));
      this.lostLines++;
      return;
    }
    const batches = this.#batches;
    let batch = batches.length > 0 ? batches[batches.length - 1] : undefined;
    if (!batch || this.#dropped > 0 || batch.text.length >= BATCH_CHARS) {
      batch = this.#addBatch();
      this.#schedule(BATCH_MS);
    }
    batch.text += line;
    batch.lines++;
    this.#waitingChars += line.length;
  }

  /** Writes what is waiting, unless the disk takes too long. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    const finish = async (): Promise<void> => {
      await this.#writing;
      await this.#writeWaiting();
      await this.#closeFile();
      await this.#tidying;
    };
    const over = new AbortController();
    await Promise.race([finish(), this.#options.clock.sleep(CLOSE_MS, over.signal)]);
    over.abort();
  }

  #addBatch(): Batch {
    const batch = { text: "", lines: 0, lostBefore: this.#dropped };
    this.#dropped = 0;
    this.#batches.push(batch);
    return batch;
  }

  #schedule(delayMs: number): void {
    if (this.#timer || this.#writing || this.#isClosed) return;
    this.#timer = this.#options.clock.after(delayMs, () => {
      this.#timer = undefined;
      this.#writing = this.#writeWaiting().then(() => {
        this.#writing = undefined;
        if (this.#batches.length > 0) this.#schedule(BATCH_MS);
        else if (this.#dropped > 0) this.#schedule(this.#isFailing ? RETRY_MS : BATCH_MS);
      });
    });
  }

  /** Writes the batches that are waiting now. Never rejects. */
  async #writeWaiting(): Promise<void> {
    if (this.#dropped > 0) this.#addBatch();
    for (let count = this.#batches.length; count > 0; count--) {
      const batch = this.#batches.shift() as Batch; // only this loop removes batches
      const lost = await this.#writeBatch(batch);
      this.#waitingChars -= batch.text.length;
      const [next] = this.#batches;
      if (next) next.lostBefore += lost;
      else this.#dropped += lost;
    }
  }

  /** Returns the number of lost lines that no marker in the file tells of. */
  async #writeBatch({ text, lines, lostBefore }: Batch): Promise<number> {
    const { clock, logger, marker } = this.#options;
    const head = `${this.#isCutOff ? "\n" : ""}${lostBefore > 0 ? marker(lostBefore) : ""}`;
    const bytes = Buffer.from(head + text);
    let at = 0;
    try {
      const open = await this.#fileFor(bytes.length);
      while (at < bytes.length) {
        const { bytesWritten } = await open.handle.write(bytes, at).catch(async (error: NodeJS.ErrnoException) => {
          if (error.code !== "EAGAIN" || this.#isClosed) throw error;
          await clock.sleep(BATCH_MS);
          return { bytesWritten: 0 };
        });
        at += bytesWritten;
        open.bytes += bytesWritten;
      }
      if (this.#isFailing) logger.info("the audit log is written again", { "lost-lines": this.lostLines });
      this.#isFailing = false;
    } catch (error) {
      this.#report(error);
      await this.#closeFile();
    }
    if (at > 0) this.#isCutOff = bytes[at - 1] !== NEWLINE;
    let lost = 0;
    const headBytes = Buffer.byteLength(head);
    for (let end = bytes.indexOf(NEWLINE, Math.max(at, headBytes)); end >= 0; end = bytes.indexOf(NEWLINE, end + 1))
      lost++;
    this.lostLines += lost;
    this.writtenLines += lines - lost;
    return at < headBytes ? lostBefore + lost : lost;
  }

  #report(error: unknown): void {
    const { file, logger } = this.#options;
    if (!this.#isFailing) logger.error("failed to write the audit log; lines are lost", { path: file, error });
    this.#isFailing = true;
  }

  async #opened() {
    if (this.#open) return this.#open;
    const handle = await fs.open(this.#options.file, APPEND, 0o600);
    const stats = await handle.stat();
    this.#open = { handle, stats, bytes: stats.size, checkedMs: this.#options.clock.monotonicMs() };
    return this.#open;
  }

  async #closeFile(): Promise<void> {
    const open = this.#open;
    this.#open = undefined;
    await open?.handle.close().catch((error: unknown) => this.#report(error));
  }

  /** Returns the file to append to: a new one if the old one is full, or was moved or deleted. */
  async #fileFor(addedBytes: number) {
    const { clock, file, rotation } = this.#options;
    let open = await this.#opened();
    if (!open.stats.isFile()) return open;
    if (clock.monotonicMs() - open.checkedMs >= RETRY_MS) {
      const found = await fs.stat(file).catch(() => undefined);
      open.checkedMs = clock.monotonicMs();
      if (found?.ino === open.stats.ino) open.bytes = found.size;
      else await this.#closeFile();
      open = await this.#opened();
    }
    if (rotation && mustRotate(open.bytes, addedBytes, rotation)) await this.#rotate(rotation);
    return this.#opened();
  }

  /** If the file cannot be renamed, it grows on. */
  async #rotate(rotation: RotationConfig): Promise<void> {
    const { clock, file, logger } = this.#options;
    const warn = (error: unknown): void => logger.warn("failed to rotate the audit log", { path: file, error });
    // The name has milliseconds, and must differ from the last one.
    await clock.sleep(2);
    const backup = backupPath(file, rotation, clock.nowMs());
    try {
      await fs.rename(file, backup);
    } catch (error) {
      return warn(error);
    }
    await this.#closeFile();
    const tidy = async (): Promise<void> => {
      if (rotation.compress) await compressFile(backup).catch(warn);
      const entries = await fs.readdir(path.dirname(file));
      for (const old of expiredBackups(file, entries, rotation, clock.nowMs())) await fs.rm(old, { force: true });
    };
    this.#tidying = this.#tidying.then(tidy).catch(warn);
  }
}

async function readTail(file: string, size: number): Promise<string> {
  const handle = await fs.open(file, "r");
  try {
    const bytes = Buffer.alloc(Math.min(size, TAIL_BYTES));
    const { bytesRead } = await handle.read(bytes, 0, bytes.length, size - bytes.length);
    return bytes.toString("utf8", 0, bytesRead);
  } finally {
    await handle.close();
  }
}
