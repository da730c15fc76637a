// Reads a stream at full speed, however slow its consumer is. etcd holds a transaction open until its snapshot has been
// read: meanwhile it cannot reuse freed pages, and a defragmentation blocks all requests while it waits.
import os from "node:os";
import { openTemporaryFile, type TemporaryFile } from "@etcd-ts/cli";
import { sharedBytesOf } from "@etcd-ts/formats/disk-space";

/** A consumer that is less than this behind needs no file. */
const MEMORY_BYTES_MAX = 16 * 2 ** 20;
/** The disk of TMPDIR may be that of the member, so the file never fills it. */
const FREE_SPACE_SHARE_MAX = 0.5;

export interface ReadAheadOptions {
  /** Called once if the temporary file has no more room. The rest is then read at the speed of the consumer. */
  onNoRoom(reason: string): void;
  readonly memoryBytesMax?: number;
}

type Waiting = Uint8Array | { readonly position: number; readonly length: number };

/** The pieces that the consumer has not taken yet. */
class Backlog implements Disposable {
  readonly #options: ReadAheadOptions;
  readonly #waiting: Waiting[] = [];
  #memoryBytes = 0;
  #file: TemporaryFile | undefined;
  #roomBytes = 0;
  #hasNoRoom = false;

  constructor(options: ReadAheadOptions) {
    this.#options = options;
  }

  /** Whether the producer must wait. */
  get isFull(): boolean {
    return this.#hasNoRoom && this.#isMemoryFull;
  }

  get #isMemoryFull(): boolean {
    return this.#memoryBytes >= (this.#options.memoryBytesMax ?? MEMORY_BYTES_MAX);
  }

  add(piece: Uint8Array): void {
    const position = this.#isMemoryFull && !this.#hasNoRoom ? this.#write(piece) : undefined;
    if (position === undefined) this.#memoryBytes += piece.length;
    this.#waiting.push(position === undefined ? piece : { position, length: piece.length });
  }

  /** Returns undefined if there is no room. */
  #write(piece: Uint8Array): number | undefined {
    try {
      if (!this.#file) {
        this.#file = openTemporaryFile();
        this.#roomBytes = sharedBytesOf(os.tmpdir()) * FREE_SPACE_SHARE_MAX;
      }
      this.#roomBytes -= piece.length;
      if (this.#roomBytes >= 0) return this.#file.append(piece);
      this.#options.onNoRoom(`${os.tmpdir()} has too little free space; set TMPDIR to a folder on a larger disk`);
    } catch (error) {
      this.#options.onNoRoom((error as Error).message);
    }
    this.#hasNoRoom = true;
    return undefined;
  }

  take(): Uint8Array | undefined {
    const next = this.#waiting.shift();
    if (!next) return undefined;
    if (!(next instanceof Uint8Array)) return this.#file?.read(next.position, next.length);
    this.#memoryBytes -= next.length;
    return next;
  }

  [Symbol.dispose](): void {
    this.#file?.[Symbol.dispose]();
  }
}

/** Yields the pieces of `source`, which must not reuse them. A failure of the source is thrown at once. */
export async function* readAhead(
  source: AsyncIterable<Uint8Array>,
  options: ReadAheadOptions,
): AsyncGenerator<Uint8Array> {
  using backlog = new Backlog(options);
  let end: { readonly error?: unknown } | undefined;
  let isAbandoned = false;
  // Only one side waits at a time: the producer for a full backlog, the consumer for an empty one.
  let wake = (): void => {};
  const changed = (): Promise<void> =>
    new Promise((resolve) => {
      wake = resolve;
    });
  const produce = async (): Promise<void> => {
    for await (const piece of source) {
      if (isAbandoned) return;
      backlog.add(piece);
      wake();
      while (backlog.isFull && !isAbandoned) await changed();
    }
  };
  const finish = (result: { readonly error?: unknown }): void => {
    end = result;
    wake();
  };
  produce().then(
    () => finish({}),
    (error: unknown) => finish({ error }),
  );
  try {
    for (;;) {
      if (end && "error" in end) throw end.error;
      const piece = backlog.take();
      if (piece) {
        wake();
        yield piece;
      } else if (end) return;
      else await changed();
    }
  } finally {
    isAbandoned = true;
    wake();
  }
}
