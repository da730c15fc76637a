/**
 * Appends the lines of the audit log to a file. All I/O is asynchronous, so a slow disk does not hold up the member.
 * Lines that cannot be written or held are counted, and a marker takes their place. Another program may move or
 * truncate the file at any time, so its path is checked before and after each write.
 */
import { constants, type Stats } from "node:fs";
import fs, { type FileHandle } from "node:fs/promises";
import path from "node:path";
import type { Clock, Timer } from "./lib/clock.ts";
import { errnoCode, fileErrorText, isOutOfSpace } from "./lib/go-errors.ts";
import type { Logger } from "./lib/log.ts";
import { StartError } from "./lib/start-error.ts";
import { backupPath, compressFile, expiredBackups, mustRotate, type RotationConfig } from "./log-rotation.ts";

/** Lines are collected for this long, and then written together. */
const BATCH_MS = 10;
/** Text is encoded once it has this length. Kept longer, its many pieces would burden the garbage collector. */
const TEXT_CHARS = 8 * 1024;
/** Lines beyond this size are dropped until the disk has caught up. */
const WAITING_BYTES_MAX = 32 * 1024 * 1024;
/** Interval of attempts after a failed write or rotation. */
const RETRY_MS = 1000;
/** A stop waits this long for the disk. */
const CLOSE_MS = 2000;
/** How much of the end of an existing file is read at the start. */
const TAIL_BYTES = 1024 * 1024;
const NEWLINE = 10;
const OPEN_FAILED = "failed to open the audit log";

/** Without O_NONBLOCK, a pipe that nobody reads would occupy a thread for ever. */
const APPEND = constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | constants.O_NONBLOCK;

export interface AuditFileOptions {
  readonly file: string;
  readonly rotation: RotationConfig | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the line that stands for lost ones; without a number, for those that a truncation may have dropped. */
  marker(lines: number | undefined): string;
}

/** Encoded lines. */
interface Piece {
  bytes: Buffer;
  lines: number;
}

export class AuditFile {
  writtenLines = 0;
  lostLines = 0;
  /** The end of the file as it was found. */
  tail = "";
  readonly #options: AuditFileOptions;
  #open: { readonly handle: FileHandle; readonly stats: Stats; bytes: number } | undefined;
  /** The waiting lines: first the pieces, then the text. */
  #pieces: Piece[] = [];
  #waitingBytes = 0;
  #text = "";
  #textLines = 0;
  /** Lost lines without a marker in the file: before the waiting ones, and after them. */
  #lostBefore = 0;
  #lostAfter = 0;
  /** The file ends within a line. */
  #isCutOff = false;
  /** Another program has truncated the file, which has no marker for that yet. */
  #isTruncated = false;
  #rotatesAtMs = Number.NEGATIVE_INFINITY;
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
      // Opening one fails like opening a pipe without a reader, but for ever.
      if ((await fs.stat(options.file).catch(() => undefined))?.isSocket()) {
        throw new StartError(
          OPEN_FAILED,
          `--audit-log: ${options.file} is a socket, which cannot be opened; name a file or a pipe`,
        );
      }
      if (!isOutOfSpace(error) && errnoCode(error) !== "ENXIO") {
        throw new StartError(OPEN_FAILED, `--audit-log: ${fileErrorText("open", options.file, error)}`);
      }
    }
    return log;
  }

  /** `line` ends with a newline. */
  write(line: string): void {
    if (this.#waitingBytes >= WAITING_BYTES_MAX) {
      if (this.#lostAfter++ === 0) this.#report(new Error("the disk does not keep up"));
      this.lostLines++;
      return;
    }
    this.#text += line;
    if (this.#textLines++ === 0) this.#schedule(BATCH_MS);
    if (this.#text.length >= TEXT_CHARS) this.#encode();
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

  #encode(): void {
    if (this.#textLines === 0) return;
    const bytes = Buffer.from(this.#text);
    this.#pieces.push({ bytes, lines: this.#textLines });
    this.#waitingBytes += bytes.length;
    this.#text = "";
    this.#textLines = 0;
  }

  #schedule(delayMs: number): void {
    if (this.#timer || this.#writing || this.#isClosed) return;
    this.#timer = this.#options.clock.after(delayMs, () => {
      this.#timer = undefined;
      this.#writing = this.#writeWaiting().then(() => {
        this.#writing = undefined;
        if (this.#textLines > 0 || this.#pieces.length > 0) this.#schedule(BATCH_MS);
        else if (this.#lostBefore > 0) this.#schedule(RETRY_MS);
      });
    });
  }

  /** Writes the waiting lines with few calls, as each call takes a turn of a busy event loop. Never rejects. */
  async #writeWaiting(): Promise<void> {
    const { logger, marker } = this.#options;
    this.#encode();
    const markerOf = (lost: number): Piece[] => (lost > 0 ? [{ bytes: Buffer.from(marker(lost)), lines: 0 }] : []);
    const [before, after] = [markerOf(this.#lostBefore), markerOf(this.#lostAfter)];
    const [lostBefore, lostAfter] = [this.#lostBefore, this.#lostAfter];
    const left = [
      ...(this.#isCutOff ? [{ bytes: Buffer.of(NEWLINE), lines: 0 }] : []),
      ...before,
      ...this.#pieces,
      ...after,
    ];
    [this.#pieces, this.#waitingBytes, this.#lostBefore, this.#lostAfter] = [[], 0, 0, 0];
    try {
      await this.#followPath();
      for (let mayRepeat = true; left.length > 0 || this.#isTruncated;) {
        if (this.#isTruncated) left.unshift({ bytes: Buffer.from(marker(undefined)), lines: 0 });
        this.#isTruncated = false;
        const written = await this.#writeSome(left);
        // Whoever moved the file may have compressed it before these lines arrived. Twice is better than never.
        if ((await this.#followPath()) && mayRepeat) {
          left.unshift(...written.map((bytes) => ({ bytes, lines: 0 })));
          mayRepeat = false;
        }
      }
      if (this.#isFailing && lostAfter === 0)
        logger.info("the audit log is written again", { "lost-lines": this.lostLines });
      this.#isFailing = lostAfter > 0;
    } catch (error) {
      const lost = left.reduce((sum, { lines }) => sum + lines, 0);
      this.lostLines += lost;
      this.#lostBefore = (before.some((piece) => left.includes(piece)) ? lostBefore : 0) + lost + lostAfter;
      this.#report(error);
      await this.#closeFile();
    }
  }

  /** Writes as many pieces as fit before the next rotation, and removes what was written. Returns the whole ones. */
  async #writeSome(pieces: Piece[]): Promise<Buffer[]> {
    const { clock } = this.#options;
    const open = await this.#fileFor(pieces[0]?.bytes.length ?? 0);
    const buffers: Buffer[] = [];
    let size = open.bytes;
    for (const { bytes } of pieces) {
      if (buffers.length > 0 && this.#dueRotation(size, bytes.length)) break;
      buffers.push(bytes);
      size += bytes.length;
    }
    let { bytesWritten } = await open.handle.writev(buffers).catch(async (error: NodeJS.ErrnoException) => {
      if (error.code !== "EAGAIN" || this.#isClosed) throw error;
      await clock.sleep(BATCH_MS);
      return { bytesWritten: 0 };
    });
    open.bytes += bytesWritten;
    let whole = 0;
    for (const piece of pieces) {
      if (bytesWritten === 0) break;
      const written = piece.bytes.subarray(0, bytesWritten);
      const isWhole = written.length === piece.bytes.length;
      const lines = isWhole || piece.lines === 0 ? piece.lines : written.filter((byte) => byte === NEWLINE).length;
      this.writtenLines += lines;
      this.#isCutOff = written.at(-1) !== NEWLINE;
      bytesWritten -= written.length;
      if (isWhole) whole++;
      piece.bytes = piece.bytes.subarray(written.length);
      piece.lines -= lines;
    }
    pieces.splice(0, whole);
    return buffers.slice(0, whole);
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
    this.#open = { handle, stats, bytes: stats.size };
    return this.#open;
  }

  async #closeFile(): Promise<void> {
    const open = this.#open;
    this.#open = undefined;
    await open?.handle.close().catch((error: unknown) => this.#report(error));
  }

  /** Notices what another program has done to the file. Returns whether it was moved or deleted. */
  async #followPath(): Promise<boolean> {
    const open = this.#open;
    if (!open?.stats.isFile()) return false;
    const found = await fs.stat(this.#options.file).catch(() => undefined);
    if (found?.ino !== open.stats.ino) {
      await this.#closeFile();
      return true;
    }
    // logrotate's copytruncate drops what was written between its copy and the truncation.
    this.#isTruncated ||= found.size < open.bytes;
    open.bytes = found.size;
    return false;
  }

  #dueRotation(fileBytes: number, addedBytes: number): RotationConfig | undefined {
    const { clock, rotation } = this.#options;
    const isDue = rotation && this.#open?.stats.isFile() && mustRotate(fileBytes, addedBytes, rotation);
    return isDue && clock.monotonicMs() >= this.#rotatesAtMs ? rotation : undefined;
  }

  /** Returns the file to append to: a new one if the old one is full. */
  async #fileFor(addedBytes: number) {
    const rotation = this.#dueRotation((await this.#opened()).bytes, addedBytes);
    if (rotation && !this.#isCutOff) await this.#rotate(rotation);
    return this.#opened();
  }

  /** If the file cannot be renamed, it grows on until the next attempt. */
  async #rotate(rotation: RotationConfig): Promise<void> {
    const { clock, file, logger } = this.#options;
    const warn = (error: unknown): void => logger.warn("failed to rotate the audit log", { path: file, error });
    // The name has milliseconds, and must differ from the last one.
    await clock.sleep(2);
    const backup = backupPath(file, rotation, clock.nowMs());
    try {
      await fs.rename(file, backup);
    } catch (error) {
      this.#rotatesAtMs = clock.monotonicMs() + RETRY_MS;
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
