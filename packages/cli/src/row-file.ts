// The temporary file in which `etcdutl export` passes all rows of a database to `etcdctl ui`, oldest first. Its head
// holds the latest and the compacted revision. The head of a row holds its length and its revision, which is negative
// for a deletion; an encoded KeyValue follows.
import fs from "node:fs";

export const HEAD_BYTES = 16;

export interface Row {
  readonly revision: number;
  readonly isDeletion: boolean;
  readonly stored: Uint8Array;
}

const head = (first: number, second: number): Uint8Array => new Uint8Array(Float64Array.of(first, second).buffer);

function headAt(descriptor: number, position: number): readonly [number, number] {
  const numbers = new Float64Array(2);
  fs.readSync(descriptor, numbers, 0, HEAD_BYTES, position);
  return [numbers[0]!, numbers[1]!];
}

export const encode = ({ revision, isDeletion, stored }: Row): Buffer =>
  Buffer.concat([head(stored.length, isDeletion ? -revision : revision), stored]);

export function read(descriptor: number, position: number): Row {
  const [length, revision] = headAt(descriptor, position);
  const stored = Buffer.allocUnsafe(length);
  if (fs.readSync(descriptor, stored, 0, length, position + HEAD_BYTES) < length) {
    throw new Error("a temporary file was cut off");
  }
  return { revision: Math.abs(revision), isDeletion: revision < 0, stored };
}

interface Head {
  readonly revision: number;
  readonly compactRevision: number;
}

export function readHead(descriptor: number): Head {
  const [revision, compactRevision] = headAt(descriptor, 0);
  return { revision, compactRevision };
}

/** Creates the file. @param visitAll passes each row to its argument */
export async function write(path: string, visitAll: (visit: (row: Row) => void) => Promise<Head>): Promise<void> {
  const descriptor = fs.openSync(path, "wx", 0o600);
  try {
    fs.writeFileSync(descriptor, head(0, 0));
    const { revision, compactRevision } = await visitAll((row) => fs.writeFileSync(descriptor, encode(row)));
    fs.writeSync(descriptor, head(revision, compactRevision), 0, HEAD_BYTES, 0);
  } finally {
    fs.closeSync(descriptor);
  }
}

/** Asks `etcdutl export` for this file in place of its lines. */
export const VARIABLE = "ETCD_TS_ROWS";
