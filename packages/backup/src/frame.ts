// A segment is a sequence of frames. A frame has a readable header, compressed and perhaps encrypted content, and a
// checksum. So the writer can continue a chain and join segments without the secret key.
import { createHash } from "node:crypto";
import type { Coverage } from "./names.ts";
import { UnusableObjectError } from "./store/object-store.ts";

const MAGIC = Buffer.from("ETCB");
/** The magic, and the lengths of header and content. */
const START_BYTES = 12;
const SUM_BYTES = 32;

/** The answer of a member to HashKV. */
export interface Checkpoint {
  readonly revision: number;
  /** -1 if there has been no compaction. */
  readonly compactRevision: number;
  readonly hash: number;
}

export interface FrameHeader extends Coverage {
  /** ID of the repository. */
  readonly id: string;
  readonly chain: number;
  /** From 1 in each chain. */
  readonly frame: number;
  /** Checksum of the frame before; empty in the first. */
  readonly previous: string;
  /** In hexadecimal. */
  readonly clusterId: string;
  readonly raftTerm: number;
  readonly afterRevision: number;
  readonly lastRevision: number;
  /** Digest of the changes of `lastRevision`, by which the writer recognizes the same history; empty if unknown. */
  readonly digest: string;
  readonly checkpoint?: Checkpoint | undefined;
}

export interface Frame {
  readonly header: FrameHeader;
  readonly content: Uint8Array;
  /** In hexadecimal. */
  readonly checksum: string;
}

export function encodeFrame(header: FrameHeader, content: Uint8Array): { bytes: Buffer; checksum: string } {
  const json = Buffer.from(JSON.stringify(header));
  const start = Buffer.alloc(START_BYTES, MAGIC);
  start.writeUInt32BE(json.length, 4);
  start.writeUInt32BE(content.length, 8);
  const sum = createHash("sha256").update(start).update(json).update(content).digest();
  return { bytes: Buffer.concat([start, json, content, sum]), checksum: sum.toString("hex") };
}

/** Yields the intact frames of a segment, and throws at the first other one. @param path for messages */
export function* decodeFrames(segment: Buffer, path: string): Generator<Frame> {
  const damaged = (problem: string) => new UnusableObjectError(`${path} is damaged: ${problem}`);
  if (segment.length === 0) throw damaged("it is empty");
  for (let at = 0; at < segment.length; ) {
    const rest = segment.subarray(at);
    if (rest.length < START_BYTES || !MAGIC.equals(rest.subarray(0, 4))) throw damaged(`no frame starts at byte ${at}`);
    const contentAt = START_BYTES + rest.readUInt32BE(4);
    const sumAt = contentAt + rest.readUInt32BE(8);
    if (sumAt + SUM_BYTES > rest.length) throw damaged(`the frame at byte ${at} is cut off`);
    const sum = createHash("sha256").update(rest.subarray(0, sumAt)).digest();
    if (!sum.equals(rest.subarray(sumAt, sumAt + SUM_BYTES)))
      throw damaged(`wrong checksum in the frame at byte ${at}`);
    const header: FrameHeader = JSON.parse(rest.toString("utf8", START_BYTES, contentAt));
    yield { header, content: rest.subarray(contentAt, sumAt), checksum: sum.toString("hex") };
    at += sumAt + SUM_BYTES;
  }
}
