// Appends frames to a chain. Each is first a segment of its own, so that it is durable at once. Later they are joined,
// so that a day of changes is a few hundred objects.
import {
  type ContentWriter,
  type Coverage,
  encodeFrame,
  type Frame,
  type FrameHeader,
  type Repository,
  segmentName,
} from "../index.ts";
import type { WriterLock } from "./lock.ts";

const JOINED_FRAMES_MAX = 300;
const JOINED_BYTES_MAX = 8 * 2 ** 20;

export type FrameFields = Omit<FrameHeader, "id" | "chain" | "frame" | "previous" | "afterRevision">;
type Last = Pick<Frame, "header" | "checksum">;

/** A segment as it is first written: one frame, or the two of a fence. */
interface Encoded {
  readonly first: FrameHeader;
  readonly header: FrameHeader;
  readonly bytes: Uint8Array;
}

const nameOf = ({ first }: Encoded, { header: last }: Encoded): string =>
  segmentName({ ...last, firstFrame: first.frame, lastFrame: last.frame, afterRevision: first.afterRevision });

export class Appender {
  readonly #repository: Repository;
  readonly #lock: WriterLock;
  readonly #warn: (error: unknown) => void;
  #last: Last | undefined;
  /** May go beyond the last frame, because an idle cluster needs no new one. */
  #coverage: Coverage | undefined;
  /** Encoded, but not durable yet. */
  readonly #queue: Encoded[] = [];
  #unjoined: Encoded[] = [];
  #joining: Promise<void> = Promise.resolve();
  /** The newest durable frame. */
  durable: FrameHeader | undefined;
  /** Size of the frames that this process has stored. */
  storedBytes = 0;

  /** @param last the frame to continue from */
  constructor(repository: Repository, lock: WriterLock, last: Last | undefined, warn: (error: unknown) => void) {
    this.#repository = repository;
    this.#lock = lock;
    this.#warn = warn;
    this.#last = last;
    this.durable = last?.header;
    const { head } = lock;
    this.#coverage = head?.chain === last?.header.chain && head?.frame === last?.header.frame ? head : last?.header;
    if (last && lock.wasContested) this.#fence();
  }

  /** A write of the writer before may still arrive, with the next frame's number. Readers prefer the longer segment. */
  #fence(): void {
    this.appendEmpty();
    this.appendEmpty();
    const [one, two] = this.#queue.splice(0) as [Encoded, Encoded];
    this.#queue.push({ first: one.header, header: two.header, bytes: Buffer.concat([one.bytes, two.bytes]) });
  }

  /** The newest frame, durable or not. */
  get last(): FrameHeader | undefined {
    return this.#last?.header;
  }

  get coverage(): Coverage | undefined {
    return this.#coverage;
  }

  beginChain(chain: number, fields: FrameFields): void {
    this.#storeCoverage();
    this.#enqueue({ ...fields, chain, frame: 1, previous: "", afterRevision: fields.lastRevision }, new Uint8Array(0));
  }

  /** Queues a frame, unless it would only extend the coverage. */
  async append(fields: FrameFields, content: ContentWriter): Promise<void> {
    const { sinceMs, untilMs } = fields;
    const hasNewState =
      fields.compactRevision !== this.last?.compactRevision ||
      JSON.stringify(fields.alarms) !== JSON.stringify(this.last?.alarms);
    if (sinceMs !== this.#coverage?.sinceMs) this.#storeCoverage();
    else if (content.bytes === 0 && !fields.checkpoint && !hasNewState) {
      this.#coverage = { sinceMs, untilMs };
      return;
    }
    this.#continueChain(fields, await this.#repository.cipher.bytes(await content.pack()));
  }

  /** Queues a frame that has nothing but the current coverage. */
  appendEmpty(): void {
    this.#continueChain({ ...this.last!, untilMs: this.#coverage!.untilMs, checkpoint: undefined }, new Uint8Array(0));
  }

  /** Stores the coverage, which is about to end, if it goes beyond the last frame. */
  #storeCoverage(): void {
    if (this.last && this.#coverage!.untilMs > this.last.untilMs) this.appendEmpty();
  }

  #continueChain(fields: FrameFields, content: Uint8Array): void {
    const { header, checksum } = this.#last!;
    const place = { chain: header.chain, frame: header.frame + 1, afterRevision: header.lastRevision };
    this.#enqueue({ ...fields, ...place, previous: checksum }, content);
  }

  #enqueue(fields: Omit<FrameHeader, "id">, content: Uint8Array): void {
    const header = { ...fields, id: this.#repository.id };
    const { bytes, checksum } = encodeFrame(header, content);
    this.#queue.push({ first: header, header, bytes });
    this.#last = { header, checksum };
    this.#coverage = header;
  }

  /** Makes the queued frames durable. After a failure, call it again. */
  async flush(): Promise<void> {
    for (let frame = this.#queue[0]; frame; frame = this.#queue[0]) {
      await this.#lock.confirm();
      await this.#repository.store.write(nameOf(frame, frame), frame.bytes);
      this.#queue.shift();
      const { header } = frame;
      const first = this.#unjoined[0]?.header;
      // A segment's name has one chain and one coverage.
      const isOther = first && (first.chain !== header.chain || first.sinceMs !== header.sinceMs);
      if (isOther || frame.bytes.length >= JOINED_BYTES_MAX) void this.join();
      this.durable = header;
      this.storedBytes += frame.bytes.length;
      // Frame by frame, so that the lock sees the last frame of a chain.
      this.#lock.head = { chain: header.chain, frame: header.frame, sinceMs: header.sinceMs, untilMs: header.untilMs };
      const count = this.#unjoined.push(frame);
      const bytes = this.#unjoined.reduce((sum, each) => sum + each.bytes.length, 0);
      if (count >= JOINED_FRAMES_MAX || bytes >= JOINED_BYTES_MAX) {
        // At most one group waits in memory.
        await this.#joining;
        void this.join();
      }
    }
    if (this.durable && this.#coverage) {
      const { sinceMs, untilMs } = this.#coverage;
      this.#lock.head = { chain: this.durable.chain, frame: this.durable.frame, sinceMs, untilMs };
    }
    await this.#lock.keepAlive();
  }

  /** Resolves when no segments are being joined. */
  get joined(): Promise<void> {
    return this.#joining;
  }

  /** Joins the durable frames. Never rejects: after a failure they remain valid as they are. */
  join(): Promise<void> {
    const frames = this.#unjoined;
    this.#unjoined = [];
    const { store } = this.#repository;
    const work = async (): Promise<void> => {
      // After a takeover, the last of them may be a late write that the other writer has not seen.
      await this.#lock.confirm();
      await store.write(nameOf(frames[0]!, frames.at(-1)!), Buffer.concat(frames.map(({ bytes }) => bytes)));
      await store.remove(frames.map((frame) => nameOf(frame, frame)));
    };
    if (frames.length > 1) this.#joining = this.#joining.then(work).catch(this.#warn);
    return this.#joining;
  }
}
