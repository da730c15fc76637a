/** Recognizes a database by its content, and names what a file is if it is not one. */
import fs from "node:fs";
import path from "node:path";
import { MAGIC as BOLT_MAGIC, decodeMeta, META_BYTES, PAGE_HEADER_BYTES } from "../bolt/format.ts";
import { summarize } from "../bolt/hash.ts";
import { isLink, pathExists } from "../file-system.ts";
import { LmdbBuckets } from "../lmdb/buckets.ts";
import * as lmdb from "../lmdb/format.ts";
import { readFully } from "../pages/page-file.ts";
import {
  DamagedFileError,
  OfflineError,
  SalvageableError,
  TruncatedFileError,
  UnknownFormatError,
  withPathInError,
} from "../convert/errors.ts";
import { type BackendKind, refuseIfSuperseded } from "../convert/member-dir.ts";
import { isDamage } from "../convert/store.ts";

/** Number of first bytes that hold both meta pages at any page size that etcd runs with. */
export const DATABASE_HEAD_BYTES = 65 * 1024;
const HASH_BYTES = 32;
const SECTOR_BYTES = 512;
const PAGE_SIZES = [4096, 8192, 16_384, 32_768, 65_536];

export interface DatabaseHead {
  readonly kind: BackendKind;
  /** Size of the pages in use; 0 if no meta page is intact. A data directory's file has unused pages after them. */
  readonly declaredBytes: number;
}

const hasMagic = (head: Buffer, at: number, magic: number): boolean =>
  head.length >= at + 4 && head.readUInt32LE(at) === magic;

/** Returns undefined unless the first {@link DATABASE_HEAD_BYTES} of a file are those of a database. */
export function databaseHead(head: Buffer): DatabaseHead | undefined {
  const pages = [0, ...PAGE_SIZES];
  const lmdbPages = pages.filter((at) => hasMagic(head, at + lmdb.PAGE_HEADER_BYTES, lmdb.MAGIC));
  if (lmdbPages.length > 0) {
    const sizes = lmdbPages
      .slice(0, 2)
      .filter((at) => head.length >= at + lmdb.PAGE_HEADER_BYTES + lmdb.META_BYTES)
      .map((at) => lmdb.decodeLmdbMeta(head.subarray(at)))
      .map(({ lastPage, free }) => (lastPage + 1) * free.pad || 0);
    return { kind: "lmdb", declaredBytes: Math.max(0, ...sizes) };
  }
  const boltPages = pages.filter((at) => hasMagic(head, at + PAGE_HEADER_BYTES, BOLT_MAGIC));
  if (boltPages.length === 0) return undefined;
  const [newest] = boltPages
    .slice(0, 2)
    .map((at) => decodeMeta(head.subarray(at + PAGE_HEADER_BYTES, at + PAGE_HEADER_BYTES + META_BYTES)))
    .flatMap((meta) => ("refusal" in meta ? [] : [meta]))
    .sort((a, b) => Number(b.transactionId - a.transactionId));
  return { kind: "bbolt", declaredBytes: newest ? newest.highWater * newest.pageSizeBytes : 0 };
}

const SPLIT_ZIP = "a split zip archive: join the parts with `zip -s 0 NAME.zip --out whole.zip`";

/** What people end up with in place of a snapshot, by its first bytes read as Latin-1. */
const MISTAKES: readonly (readonly [start: RegExp, what: string])[] = [
  [/^(?:\xef\xbb\xbf)?\s*<(?:!doctype html|html|head|body|title|h1)/i, "an HTML page, as a failed download leaves it"],
  [/^(?:\xef\xbb\xbf)?\s*<[?!a-z]/i, "an XML or HTML document, as a failed download leaves it"],
  [/^(?:\xef\xbb\xbf)?\s*[{[]\s*["{]/, "JSON text, such as an error message or a log"],
  [/^version https:\/\/git-lfs/, "a Git LFS pointer: run `git lfs pull`"],
  [/^(?:\xff\xfe|\xfe\xff)/, "UTF-16 text, into which `>` of PowerShell turns binary data"],
  [/^(?:AAAAAAAAAAAEAAAAAAAAAO3aDO0|H4sI|UEsDB)/, "base64 text: decode it with `base64 -d`"],
  [/^(?:Salted__|age-encryption\.org|-----BEGIN (?:PGP|AGE))/, "encrypted: decrypt it first"],
  // biome-ignore lint/suspicious/noControlCharactersInRegex: the signature has them
  [/^PK\x07\x08/, `the first part of ${SPLIT_ZIP}`],
];

/** Returns the error for content that {@link databaseHead} does not recognize. */
export function notADatabase(name: string, head: Buffer): OfflineError {
  if (head.length === 0) return new DamagedFileError(`${name} is empty`);
  const text = head.toString("latin1", 0, SECTOR_BYTES);
  const what = MISTAKES.find(([start]) => start.test(text))?.[1];
  if (what !== undefined) return new DamagedFileError(`${name} is not a snapshot: it is ${what}`);
  if (
    head.includes(Buffer.from("efbfbdefbfbd0cefbfbd", "hex")) ||
    head.includes(Buffer.from("c3adc39a0cc3ad", "hex"))
  ) {
    return new DamagedFileError(`${name} is damaged: it was converted to UTF-8 text; copy it again as binary data`);
  }
  // The last part starts in the middle of the data, so only its name tells it.
  if (/\.zip$/i.test(name))
    return new UnknownFormatError(`${name} does not start like a zip archive. It may be the last part of ${SPLIT_ZIP}`);
  return new UnknownFormatError(`${name} is not a snapshot or a database of etcd: invalid database`);
}

export interface Identified {
  readonly kind: BackendKind;
  /** Whether the file ends with a sha256, as a snapshot does. It is not compared here. */
  readonly hasHash: boolean;
}

export interface IdentifyOptions {
  /** Accept a complete database that is followed by something other than a whole sha256. */
  readonly acceptsDamagedHash?: boolean | undefined;
  /** System call in the error for a missing file. */
  readonly call?: "open" | "stat";
}

/**
 * Returns the format of a database file. Throws an error that names the cause if the file is something else, is
 * incomplete, has been converted as text, or is the outdated one of a member's two databases.
 */
export function identifyDatabase(file: string, options: IdentifyOptions = {}): Identified {
  refuseIfSuperseded(file);
  if (isLink(file) && !pathExists(file) && path.basename(fs.readlinkSync(file)) === "db.lmdb") {
    throw new OfflineError(`${file} is only a link to db.lmdb, which has the data and was not copied with it`);
  }
  const stat = withPathInError({ call: options.call ?? "open", path: file }, () => fs.statSync(file));
  if (stat.isDirectory())
    throw new OfflineError(`${options.call === "stat" ? "open" : "read"} ${file}: is a directory`);
  const { size } = stat;
  const fd = withPathInError({ path: file }, () => fs.openSync(file, "r"));
  try {
    const buffer = Buffer.alloc(DATABASE_HEAD_BYTES);
    const head = buffer.subarray(0, readFully(fd, buffer, 0, buffer.length, 0));
    const found = databaseHead(head);
    if (!found) throw notADatabase(file, head);
    const { kind, declaredBytes } = found;
    const rest = size % SECTOR_BYTES;
    const isAligned = rest === 0 || rest === HASH_BYTES;
    if (hasOnlyCrLf(fd, isAligned ? 8 : 1)) {
      throw new DamagedFileError(
        `${file} is damaged: its line ends were converted to CRLF, as a terminal (\`kubectl exec -t\`, \`docker exec -t\`, ` +
          "`ssh -t`) or a transfer in text mode does; copy it again without that",
      );
    }
    // LMDB does not write its last pages if they are free, so its size alone proves nothing.
    if (size < declaredBytes && (kind === "bbolt" || !isWholeLmdb(file))) {
      throw new TruncatedFileError(`${file} is incomplete: it is truncated to ${size} bytes of ${declaredBytes}`);
    }
    if (!isAligned && !options.acceptsDamagedHash) {
      const surplus = size - declaredBytes - HASH_BYTES;
      throw new SalvageableError(
        kind === "lmdb" || declaredBytes === 0 || surplus > DATABASE_HEAD_BYTES
          ? `${file} is incomplete: it ends within a page`
          : surplus < 0
            ? `${file} is incomplete: it ends within its sha256`
            : `${file} is damaged: it is ${surplus} ${surplus === 1 ? "byte" : "bytes"} longer than its database and sha256`,
      );
    }
    return { kind, hasHash: rest === HASH_BYTES };
  } finally {
    fs.closeSync(fd);
  }
}

function isWholeLmdb(file: string): boolean {
  try {
    using store = new LmdbBuckets(file);
    summarize(store);
    return true;
  } catch (error) {
    if (isDamage(error)) return false;
    throw error;
  }
}

/** Returns whether the first line feeds, at least `countMin`, all follow a carriage return. Each stored key has one. */
function hasOnlyCrLf(fd: number, countMin: number): boolean {
  const buffer = Buffer.allocUnsafe(Math.min(1024 * 1024, fs.fstatSync(fd).size));
  let count = 0;
  let previous = 0;
  for (let position = 0; count < 64 && position < 64 * buffer.length; position += buffer.length) {
    const piece = buffer.subarray(0, readFully(fd, buffer, 0, buffer.length, position));
    if (piece.length === 0) break;
    for (let at = piece.indexOf(10); at >= 0; at = piece.indexOf(10, at + 1), count++) {
      if ((at === 0 ? previous : piece[at - 1]) !== 13) return false;
    }
    previous = piece.at(-1) ?? 0;
  }
  return count >= countMin;
}
