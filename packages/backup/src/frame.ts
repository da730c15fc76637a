// A segment is a sequence of frames. A frame has a readable header, compressed and perhaps encrypted content, and a
// checksum. So the writer can continue a chain and join segments without the secret key.
import { createHash } from "node:crypto";
import { ByteStream, type Pieces, Spool } from "@etcd-ts/cli";
import { BUFFERED_BYTES_MAX, JSON_BYTES_MAX } from "./limits.ts";
import type { Coverage } from "./names.ts";
import { UnusableObjectError } from "./store/object-store.ts";

const MAGIC = Buffer.from("ETCB");
/** The magic, and the lengths of header and content. */
const START_BYTES = 12;
const SUM_BYTES = 32;
const SPOOLED_PIECE_BYTES = 2 ** 20;

/** The answer of a member to HashKV. */
export interface Checkpoint {
  readonly revision: number;
  /** -1 if there has been no compaction. */
  readonly compactRevision: number;
  readonly hash: number;
}

export interface Alarm {
  /** In decimal. */
  readonly memberId: string;
  readonly alarm: "NOSPACE" | "CORRUPT";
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
  /** How far the cluster was compacted at the end of the frame; absent if it was not, or if that is unknown. */
  readonly compactRevision?: number | undefined;
  /** The alarms at the end of the frame; absent if they are unknown. */
  readonly alarms?: readonly Alarm[] | undefined;
}

export interface Frame {
  readonly header: FrameHeader;
  /** Valid until the next frame is read. */
  readonly content: Uint8Array | Iterable<Uint8Array>;
  readonly contentBytes: number;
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
export async function* decodeFrames(segment: Pieces, path: string): AsyncGenerator<Frame> {
  const damaged = (problem: string) => new UnusableObjectError(`${path} is damaged: ${problem}`);
  await using reader = new ByteStream(segment);
  if (!(await reader.fill(1))) throw damaged("it is empty");
  for (let at = 0; await reader.fill(1);) {
    const hasStart = (await reader.fill(START_BYTES)) && MAGIC.equals(reader.buffered.subarray(0, 4));
    if (!hasStart || reader.buffered.readUInt32BE(4) > JSON_BYTES_MAX) throw damaged(`no frame starts at byte ${at}`);
    const [headerBytes, contentBytes] = [reader.buffered.readUInt32BE(4), reader.buffered.readUInt32BE(8)];
    const take = async (bytes: number): Promise<Buffer> => {
      if (await reader.fill(bytes)) return reader.take(bytes);
      throw damaged(`the frame at byte ${at} is cut off`);
    };
    const start = await take(START_BYTES + headerBytes);
    const hash = createHash("sha256").update(start);
    using spool = contentBytes > BUFFERED_BYTES_MAX ? new Spool() : undefined;
    const content = spool ?? (await take(contentBytes));
    if (content instanceof Uint8Array) hash.update(content);
    for (let left = contentBytes; spool && left > 0; left -= SPOOLED_PIECE_BYTES) {
      const piece = await take(Math.min(left, SPOOLED_PIECE_BYTES));
      hash.update(piece);
      spool.add(piece);
    }
    const sum = hash.digest();
    if (!sum.equals(await take(SUM_BYTES))) throw damaged(`wrong checksum in the frame at byte ${at}`);
    const header: FrameHeader = JSON.parse(start.toString("utf8", START_BYTES));
    yield { header, content, contentBytes, checksum: sum.toString("hex") };
    at += start.length + contentBytes + SUM_BYTES;
  }
}
