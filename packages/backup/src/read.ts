// Reads bases and changes, and checks that each object is intact and belongs where it is.
import { createHash } from "node:crypto";
import { pipeline } from "node:stream/promises";
import { createGunzip, gunzipSync } from "node:zlib";
import { type Base, readCatalog, type Span } from "./catalog.ts";
import { decodeContent, type Recorded } from "./content.ts";
import { decodeFrames, type Frame } from "./frame.ts";
import type { Segment } from "./names.ts";
import { RepositoryError, UnusableObjectError } from "./store/object-store.ts";
import type { Repository } from "./repository.ts";
import { timeText } from "./time.ts";

/** Segments are small, so the time to fetch one is mostly waiting. */
const READ_AHEAD_SEGMENTS = 4;
const UNPACK_CHUNK_BYTES = 1024 * 1024;

export const lastMomentText = (revision: number, timeMs: number): string =>
  `the last moment before it that can be restored is revision ${revision} (${timeText(timeMs)})`;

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
    if (writeError !== undefined || error instanceof RepositoryError) throw writeError ?? error;
    throw new UnusableObjectError(`${path} is damaged: ${(error as Error).message}`, { cause: error });
  }
  if (hash.digest("hex") !== base.snapshot.sha256) {
    throw new UnusableObjectError(`${path} is not the snapshot that was saved: its checksum does not match`);
  }
}

export interface PlacedFrame extends Frame {
  /** The segment, for messages. */
  readonly path: string;
}

/** Yields the frames of a span from the first of `base` on. @throws UnusableObjectError, naming the last good moment */
export async function* readFrames(repository: Repository, span: Span, base: Base): AsyncGenerator<PlacedFrame> {
  const segments = span.segments.filter(({ lastFrame }) => lastFrame >= base.frame);
  const fetch = (segment: Segment): Promise<{ segment: Segment; bytes: Buffer }> => {
    const fetching = fetchSegment(repository, segment);
    // The caller may stop before this segment.
    fetching.catch(() => {});
    return fetching;
  };
  const ahead = segments.slice(0, READ_AHEAD_SEGMENTS).map(fetch);
  let previous: Frame | undefined;
  try {
    for (const [at, { lastFrame }] of segments.entries()) {
      const { segment, bytes } = await ahead.shift()!;
      const later = segments[at + READ_AHEAD_SEGMENTS];
      if (later) ahead.push(fetch(later));
      const path = repository.pathOf(segment.name);
      let seen = segment.firstFrame - 1;
      for (const frame of decodeFrames(bytes, path)) {
        const problem = misplacement(repository, frame, ++seen, segment);
        if (problem) throw new UnusableObjectError(`${path} ${problem}`);
        if (seen <= (previous?.header.frame ?? base.frame - 1)) continue;
        if (previous && frame.header.previous !== previous.checksum) {
          throw new UnusableObjectError(`${path} does not continue the segment before it: it is from another copy`);
        }
        previous = frame;
        yield { ...frame, path };
        if (seen === lastFrame) break;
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
async function fetchSegment(repository: Repository, wanted: Segment): Promise<{ segment: Segment; bytes: Buffer }> {
  const bytes = await repository.readBytes(wanted.name);
  if (bytes) return { segment: wanted, bytes };
  const joined = (await readCatalog(repository)).chains
    .find(({ number }) => number === wanted.chain)
    ?.segments.find(({ firstFrame, lastFrame }) => firstFrame <= wanted.firstFrame && wanted.lastFrame <= lastFrame);
  if (joined && joined.name !== wanted.name) return fetchSegment(repository, joined);
  throw new UnusableObjectError(`${repository.pathOf(wanted.name)} is missing`);
}

/** Decrypts and unpacks a frame. */
export async function readRecorded(repository: Repository, { content, path }: PlacedFrame): Promise<Recorded[]> {
  try {
    return content.length === 0 ? [] : decodeContent(gunzipSync(await repository.cipher.bytes(content)));
  } catch (error) {
    throw new UnusableObjectError(`${path} cannot be read: ${(error as Error).message}`, { cause: error });
  }
}
