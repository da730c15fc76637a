/** Disk space of a repair. A repair that filled the disk would end the member, whose log the quorum may need. */
import { humanBytes } from "../../lib/go-format.ts";
import { freeBytesOf } from "../../storage/internal.ts";

/** Left free for the log. */
const RESERVE_BYTES = 1024 * 1024;

const shortageText = (neededBytes: number, freeBytes: number): string =>
  `the repair needs ${humanBytes(neededBytes)} of free space on the disk of the data directory, which has ` +
  `${humanBytes(freeBytes)}; free some space there (see \`df -h\`), and the repair begins by itself`;

/** Returns what the operator must do before a database of this size can be replaced; undefined if there is room. */
export function spaceShortage(dir: string, databaseBytes: number): string | undefined {
  // The leader's database is stored as it arrives, and then converted.
  const neededBytes = 2 * databaseBytes + RESERVE_BYTES;
  const freeBytes = freeBytesOf(dir) ?? neededBytes;
  return freeBytes < neededBytes ? shortageText(neededBytes, freeBytes) : undefined;
}

/** Passes on a database that is being stored in `dir`. Throws as soon as its conversion would no longer fit. */
export async function* whileSpaceLasts(dir: string, source: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  let bytes = 0;
  for await (const piece of source) {
    bytes += piece.length;
    if ((freeBytesOf(dir) ?? Number.POSITIVE_INFINITY) < piece.length + bytes + RESERVE_BYTES) {
      throw new Error(`no space left on device for a database of more than ${humanBytes(bytes)} and its conversion`);
    }
    yield piece;
  }
}
