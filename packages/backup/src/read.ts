// Reads bases and changes, and checks that each object is intact and belongs where it is.
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { createGunzip, gunzipSync } from "node:zlib";
import type { Pieces } from "@etcd-ts/cli";
import { type Base, readCatalog, type Span } from "./catalog.ts";
import { type Change, decodeContent, type Recorded } from "./content.ts";
import { decodeFrames, type Frame, type FrameHeader } from "./frame.ts";
import { BUFFERED_BYTES_MAX } from "./limits.ts";
import type { Segment } from "./names.ts";
import { RepositoryError, UnusableObjectError } from "./store/object-store.ts";
import type { Repository } from "./repository.ts";
import { timeText } from "./time.ts";
import { isRuntimeLimit } from "@etcd-ts/formats/go/runtime-limit";

/** Segments are small, so the time to fetch one is mostly waiting. */
const READ_AHEAD_SEGMENTS = 4;
const UNPACK_CHUNK_BYTES = 1024 * 1024;
/** A frame that unpacks to no more than this needs no stream, which takes longer to set up. */
const UNPACKED_AT_ONCE_BYTES = 1024 * 1024;

/** The changes that arrive while the last frame of a period is put together are a little later than its end. */
const AFTER_PERIOD_MS_MAX = 500;

export const lastMomentText = (revision: number, timeMs: number): string =>
  `the last restore point before it is revision ${revision} (${timeText(timeMs)})`;

/** Passes the snapshot of a base to `write`. What was written is valid only if the promise resolves. */
export async function readBase(repository: Repository, base: Base, write: (piece: Buffer) => void): Promise<void> {
  const path = repository.pathOf(base.snapshot.name);
  const pieces = await repository.store.read(base.snapshot.name);
  if (!pieces) throw new UnusableObjectError(`${path} is missing`);
  const hash = createHash("sha256");
  async function* hashed(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const piece of source) {
      hash.update(piece);
      yield piece;
    }
  }
  let writeError: unknown;
  try {
    const packed = await repository.cipher.stream(hashed(pieces));
    await pipeline(packed, createGunzip({ chunkSize: UNPACK_CHUNK_BYTES }), async (unpacked: AsyncIterable<Buffer>) => {
      for await (const piece of unpacked) {
        try {
          write(piece);
        } catch (error) {
          writeError = error;
          throw error;
        }
      }
    });
  } catch (error) {
    if (writeError !== undefined || error instanceof RepositoryError || isRuntimeLimit(error))
      throw writeError ?? error;
    throw new UnusableObjectError(`${path} is damaged: ${(error as Error).message}`, { cause: error });
  }
  if (hash.digest("hex") !== base.snapshot.sha256) {
    throw new UnusableObjectError(`${path} is not the snapshot that was saved: its checksum does not match`);
  }
}

/** Returns whether the stored snapshot of a base has its checksum, which needs no key. */
export async function isIntact(repository: Repository, { snapshot }: Base, signal?: AbortSignal): Promise<boolean> {
  const hash = createHash("sha256");
  for await (const piece of (await repository.store.read(snapshot.name)) ?? []) {
    signal?.throwIfAborted();
    hash.update(piece);
  }
  return hash.digest("hex") === snapshot.sha256;
}

export interface PlacedFrame extends Frame {
  /** The segment, for messages. */
  readonly path: string;
}

/** Yields the frames of a span from the first of `base` on. @throws UnusableObjectError, naming the last good moment */
export async function* readFrames(repository: Repository, span: Span, base: Base): AsyncGenerator<PlacedFrame> {
  const segments = span.segments.filter(({ lastFrame }) => lastFrame >= base.frame);
  // If this fails, the segment is streamed when its turn comes, which reports the failure.
  const fetch = async ({ name, bytes }: Segment): Promise<Buffer | undefined> =>
    bytes > BUFFERED_BYTES_MAX ? undefined : repository.readBytes(name, bytes).catch(() => undefined);
  const ahead = segments.slice(0, READ_AHEAD_SEGMENTS).map(fetch);
  let previous: Frame | undefined;
  try {
    for (const [at, listed] of segments.entries()) {
      const { lastFrame } = listed;
      const bytes = await ahead.shift();
      const later = segments[at + READ_AHEAD_SEGMENTS];
      if (later) ahead.push(fetch(later));
      // A joined segment has been read in place of its parts.
      if (lastFrame <= (previous?.header.frame ?? 0)) continue;
      const { segment, pieces } = bytes ? { segment: listed, pieces: [bytes] } : await openSegment(repository, listed);
      const path = repository.pathOf(segment.name);
      let seen = segment.firstFrame - 1;
      for await (const frame of decodeFrames(pieces, path)) {
        const problem = misplacement(repository, frame, ++seen, segment);
        if (problem) throw new UnusableObjectError(`${path} ${problem}`);
        if (seen <= (previous?.header.frame ?? base.frame - 1)) continue;
        if (previous && frame.header.previous !== previous.checksum) {
          throw new UnusableObjectError(`${path} does not continue the segment before it: it is from another copy`);
        }
        previous = frame;
        yield { ...frame, path };
        if (seen === segments.at(-1)!.lastFrame && segment !== listed) break;
      }
      if (seen < lastFrame) throw new UnusableObjectError(`${path} is damaged: it ends after frame ${seen}`);
    }
  } catch (error) {
    if (!(error instanceof RepositoryError)) throw error;
    const revision = Math.max(previous?.header.lastRevision ?? 0, base.earliestRevision);
    const timeMs = Math.max(previous?.header.untilMs ?? 0, base.timeMs);
    const last = revision < base.revision ? "its base cannot be restored" : lastMomentText(revision, timeMs);
    error.message += `; ${last}`;
    throw error;
  }
}

function misplacement(repository: Repository, { header }: Frame, frame: number, segment: Segment): string | undefined {
  if (header.id !== repository.id) return "belongs to another repository";
  if (header.chain === segment.chain && header.frame === frame) return undefined;
  return `has the content of another segment: frame ${header.frame} of chain ${header.chain}`;
}

/** Returns the segment or, if the writer has joined it with others since the listing, the joined one. */
async function openSegment(repository: Repository, wanted: Segment): Promise<{ segment: Segment; pieces: Pieces }> {
  const pieces = await repository.store.read(wanted.name);
  if (pieces) return { segment: wanted, pieces };
  const joined = (await readCatalog(repository)).chains
    .find(({ number }) => number === wanted.chain)
    ?.segments.find(({ firstFrame, lastFrame }) => firstFrame <= wanted.firstFrame && wanted.lastFrame <= lastFrame);
  if (joined && joined.name !== wanted.name) return openSegment(repository, joined);
  throw new UnusableObjectError(`${repository.pathOf(wanted.name)} is missing`);
}

/** Decrypts and unpacks a frame, and yields its records some at a time. */
export async function* readRecorded(repository: Repository, frame: PlacedFrame): AsyncGenerator<Recorded[]> {
  try {
    if (frame.contentBytes > 0) yield* decodeContent(await unpack(repository, frame));
  } catch (error) {
    if (isRuntimeLimit(error)) throw error;
    throw new UnusableObjectError(`${frame.path} cannot be read: ${(error as Error).message}`, { cause: error });
  }
}

/** Revisions and times, all included. */
export interface ChangeBounds {
  /** Default: the first that the span has recorded. */
  readonly from: number | undefined;
  readonly to: number;
  /** Frames that are entirely outside of these times are skipped. Those that are read yield all their changes. */
  readonly sinceMs: number;
  readonly untilMs: number;
}

export interface DatedChange extends Change {
  /** Set if the writer got the change late: it was made between this time and `timeMs`. */
  readonly earliestMs: number | undefined;
}

/** Returns the end of the last period before a change, unless the writer has received the change when it was made. */
export function earliestMsOf(
  periods: Span["periods"],
  { frame, sinceMs }: FrameHeader,
): (timeMs: number) => number | undefined {
  const at = periods.findLastIndex(({ firstFrame }) => firstFrame <= frame);
  const [before, own] = [periods[at - 1], periods[at]];
  return (timeMs) => {
    // The first frame of a period also has what arrived before it began. Earlier such frames end the period before.
    if (before && timeMs <= sinceMs) return before.untilMs < timeMs ? before.untilMs : undefined;
    return own && timeMs > own.untilMs + AFTER_PERIOD_MS_MAX ? own.untilMs : undefined;
  };
}

/** Yields the changes of a span, oldest first and some at a time. Needs no base snapshot. */
export async function* readChanges(
  repository: Repository,
  span: Span,
  bounds: ChangeBounds,
): AsyncGenerator<DatedChange[]> {
  const { from = 0, to, sinceMs, untilMs } = bounds;
  const { periods, segments, bases } = span;
  // After a clock was set back, any frame may have the time.
  const isInOrder = periods.every((period, i) => period.sinceMs >= (periods[i - 1]?.untilMs ?? 0));
  if (periods.every((period) => period.sinceMs > untilMs)) return;
  // A segment's changes may be later than the end of its coverage, but not later than the next end. All segments of a
  // catch-up have the same one.
  const lastEndMs = isInOrder ? (segments.findLast((each) => each.untilMs < sinceMs)?.untilMs ?? 0) : 0;
  const wanted = segments.filter(
    (each) => each.lastRevision >= from && each.afterRevision < to && each.untilMs >= lastEndMs,
  );
  const [first, base] = [wanted[0], bases[0]!];
  if (!first) return;
  const rest = { ...span, segments: segments.slice(segments.indexOf(first), segments.indexOf(wanted.at(-1)!) + 1) };
  for await (const frame of readFrames(repository, rest, { ...base, frame: Math.max(base.frame, first.firstFrame) })) {
    const { lastRevision, afterRevision } = frame.header;
    if (lastRevision >= from && lastRevision > afterRevision) {
      const earliestMs = earliestMsOf(periods, frame.header);
      for await (const records of readRecorded(repository, frame)) {
        yield records
          .filter((each): each is Change => each.kind === "change" && from <= each.revision && each.revision <= to)
          .map((each) => ({ ...each, earliestMs: earliestMs(each.timeMs) }));
      }
    }
    if (lastRevision >= to || (isInOrder && frame.header.untilMs > untilMs)) return;
  }
}

async function unpack({ cipher }: Repository, { content }: Frame): Promise<Pieces> {
  const packed =
    content instanceof Uint8Array ? await cipher.bytes(content) : await cipher.stream(Readable.from(content));
  try {
    // Most content unpacks to at least twice its size, and a failed attempt has to be repeated.
    if (packed instanceof Uint8Array && packed.length < UNPACKED_AT_ONCE_BYTES / 2)
      return [gunzipSync(packed, { maxOutputLength: UNPACKED_AT_ONCE_BYTES })];
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ERR_BUFFER_TOO_LARGE") throw error;
  }
  const gunzip = createGunzip({ chunkSize: UNPACK_CHUNK_BYTES });
  // A failure reaches the reader of the result.
  pipeline(packed instanceof Uint8Array ? [packed] : packed, gunzip).catch(() => {});
  return gunzip;
}
