/** The ways in which a power cut or a failing disk damages the files of a member. */
import fs from "node:fs";
import path from "node:path";
import type { Random } from "../harness/traffic.ts";
import { type AgedMember, recordOffsets } from "./aged-member.ts";

const PAGE_BYTES = 4096;
const SECTOR_BYTES = 512;
const [BRANCH, LEAF] = [1, 2];

export interface Target {
  readonly aged: AgedMember;
  /** A copy of its data directory. */
  readonly dataDir: string;
  readonly random: Random;
}

/** Does nothing if an earlier damage has removed the file. */
function change(file: string | undefined, edit: (bytes: Buffer) => Buffer | undefined): void {
  if (file === undefined || !fs.existsSync(file)) return;
  const bytes = fs.readFileSync(file);
  fs.writeFileSync(file, edit(bytes) ?? bytes);
}

const databaseOf = ({ aged, dataDir }: Target): string => path.join(dataDir, aged.database);

function filesOf({ dataDir }: Target, folder: string, ending: string): string[] {
  const dir = path.join(dataDir, "member", folder);
  return fs
    .readdirSync(dir)
    .filter((name) => name.endsWith(ending))
    .map((name) => path.join(dir, name));
}

/** Returns an earlier image, mostly a recent one. */
const imageOf = ({ aged: { images }, random }: Target): Buffer =>
  images.at(-2 - random.below(Math.min(images.length - 1, random.pick([1, 4, 12, 1000])))) as Buffer;

function partOf(image: Buffer, at: number, bytes: number): Buffer {
  return Buffer.concat([image.subarray(at, at + bytes)], bytes);
}

/** Returns the offsets of the start and the end of each copy of some values. */
function placesOf(values: readonly Uint8Array[], bytes: Buffer): [from: number, to: number][] {
  const places: [number, number][] = [];
  for (const value of values) {
    for (let at = bytes.indexOf(value); at >= 0; at = bytes.indexOf(value, at + 1))
      places.push([at, at + value.length]);
  }
  return places;
}

/**
 * Returns whether an earlier content of a part would turn one value into another, and change nothing else. If that
 * value has no checksum and no log entry, the files are those of a member to which a client has written the other.
 * Whether a lost write does this depends on the pages that etcd happens to choose. A sector of zeros is never excused.
 */
function onlyChangesValue(now: Buffer, earlier: Buffer, at: number, places: readonly [number, number][]): boolean {
  const differs = (byte: number, i: number): boolean => byte !== earlier[i];
  const [first, last] = [at + now.findIndex(differs), at + now.findLastIndex(differs)];
  const hasZeros = last - first >= SECTOR_BYTES - 8 && earlier.subarray(0, SECTOR_BYTES).every((byte) => byte === 0);
  return !hasZeros && places.some(([from, to]) => from <= first && last < to);
}

/** Gives some of the parts that were written after an image their earlier content. */
function loseWrites(target: Target, partBytes: number, choose: (offsets: number[]) => number[]): void {
  const image = imageOf(target);
  change(databaseOf(target), (bytes) => {
    const written: number[] = [];
    const unchecked = placesOf(target.aged.uncheckedValues, bytes.subarray(0, usedPages(bytes) * PAGE_BYTES));
    for (let at = 2 * PAGE_BYTES; at + partBytes <= bytes.length; at += partBytes) {
      const [now, earlier] = [bytes.subarray(at, at + partBytes), partOf(image, at, partBytes)];
      if (!earlier.equals(now) && !onlyChangesValue(now, earlier, at, unchecked)) written.push(at);
    }
    for (const at of written.length > 0 ? choose(written) : []) partOf(image, at, partBytes).copy(bytes, at);
    return bytes;
  });
}

const ZERO_PAGE = Buffer.alloc(PAGE_BYTES);

/** etcd preallocates 16 MB of zeros. */
function usedPages(bytes: Buffer): number {
  const isZero = (page: Buffer): boolean => page.equals(ZERO_PAGE.subarray(0, page.length));
  let pages = Math.ceil(bytes.length / PAGE_BYTES);
  while (pages > 0 && isZero(bytes.subarray((pages - 1) * PAGE_BYTES, pages * PAGE_BYTES))) pages--;
  return pages;
}

export const withoutLastZeros = (bytes: Buffer): Buffer => bytes.subarray(0, usedPages(bytes) * PAGE_BYTES);

function fill(bytes: Buffer, at: number, length: number, byte: () => number): undefined {
  for (let i = at; i < Math.min(at + length, bytes.length); i++) bytes[i] = byte();
}

/** Damages the log at a record, mostly at one of the last. */
function changeLog(target: Target, edit: (bytes: Buffer, at: number) => Buffer | undefined): void {
  const { random } = target;
  change(filesOf(target, "wal", ".wal").at(-1), (bytes) => {
    const offsets = recordOffsets(bytes);
    return edit(bytes, offsets.at(-2 - random.below(Math.min(offsets.length, random.pick([4, 40, 10_000])))) ?? 0);
  });
}

export const DAMAGES = {
  "a stale page": (target) => loseWrites(target, PAGE_BYTES, (all) => [target.random.pick(all)]),
  "many stale pages": (target) => loseWrites(target, PAGE_BYTES, (all) => all.filter(() => target.random.below(2))),
  "a few stale pages": (target) => loseWrites(target, PAGE_BYTES, (all) => all.filter(() => !target.random.below(8))),
  "stale sectors": (target) => loseWrites(target, SECTOR_BYTES, (all) => all.filter(() => !target.random.below(8))),
  "pages of zeros": (target) =>
    change(databaseOf(target), (bytes) => {
      const { random } = target;
      return fill(bytes, random.below(usedPages(bytes) + 1) * PAGE_BYTES, random.pick([1, 1, 8]) * PAGE_BYTES, () => 0);
    }),
  "a garbled page header": (target) =>
    change(databaseOf(target), (bytes) => {
      const { random } = target;
      const page = random.below(usedPages(bytes) + 1);
      const hasHeader = (page + 1) * PAGE_BYTES <= bytes.length && bytes.readUInt32LE(page * PAGE_BYTES) === page;
      return fill(bytes, page * PAGE_BYTES + random.below(28), hasHeader ? 4 : 0, () => random.below(256));
    }),
  "a meta page of zeros": (target) =>
    change(databaseOf(target), (bytes) => fill(bytes, target.random.below(2) * PAGE_BYTES, PAGE_BYTES, () => 0)),
  "both meta pages of zeros": (target) =>
    change(databaseOf(target), (bytes) => fill(bytes, 0, 2 * PAGE_BYTES, () => 0)),
  "stale meta pages": (target) =>
    change(databaseOf(target), (bytes) => void imageOf(target).copy(bytes, 0, 0, 2 * PAGE_BYTES)),
  "a truncated database": (target) =>
    change(databaseOf(target), (bytes) => bytes.subarray(0, target.random.below(usedPages(bytes) * PAGE_BYTES + 1))),
  "an old database": (target) => change(databaseOf(target), () => imageOf(target)),
  "no database": (target) => fs.rmSync(databaseOf(target), { force: true }),
  "a garbled record": (target) =>
    changeLog(target, (bytes, at) => fill(bytes, at + target.random.below(40), 3, () => target.random.below(256))),
  "zeros in the log": (target) =>
    changeLog(target, (bytes, at) => fill(bytes, at - (at % SECTOR_BYTES), target.random.pick([512, 4096]), () => 0)),
  "a log without its end": (target) => changeLog(target, (bytes, at) => fill(bytes, at, bytes.length, () => 0)),
  "a truncated log": (target) => changeLog(target, (bytes, at) => bytes.subarray(0, at + target.random.below(64))),
  "a garbled .snap file": (target) =>
    change(filesOf(target, "snap", ".snap").at(-1), (bytes) =>
      bytes.subarray(0, target.random.below(bytes.length + 1)),
    ),
  "no .snap files": (target) => {
    for (const file of filesOf(target, "snap", ".snap")) fs.rmSync(file);
  },
} satisfies Record<string, (target: Target) => void>;

export type Damage = keyof typeof DAMAGES;

/** These can erase the last writes without a trace, so that the files are those of an earlier time. */
export const ERASES_END: readonly Damage[] = ["a log without its end", "a truncated log", "zeros in the log"];

/** Zeroes some sectors at the end of the log, as a cache does that writes in any order. */
export function tearEndOfLog(target: Target): void {
  change(filesOf(target, "wal", ".wal").at(-1), (bytes) => {
    const { random } = target;
    const sectors = Math.ceil(bytes.length / SECTOR_BYTES);
    for (let sector = sectors - random.pick([30, 100, 300]); sector < sectors; sector++) {
      if (random.below(4) === 0) fill(bytes, sector * SECTOR_BYTES, SECTOR_BYTES, () => 0);
    }
    return bytes;
  });
}

/** Puts a branch or leaf of an earlier time in the place of the root of the keys, in a database of etcd. */
export function makeRootStale(target: Target): void {
  const image = imageOf(target);
  const kind = target.random.pick([BRANCH, LEAF]);
  const keyBytesAt = kind === BRANCH ? 20 : 24;
  const pages = Array.from({ length: usedPages(image) }, (_, i) => partOf(image, i * PAGE_BYTES, PAGE_BYTES)).filter(
    (page, i) => page.readUInt32LE(0) === i && page[8] === kind && page[12] === 0 && page[keyBytesAt] === 17,
  );
  change(databaseOf(target), (bytes) => {
    target.random.pick(pages).copy(bytes, rootOfKeys(bytes) * PAGE_BYTES + 8, 8);
    return bytes;
  });
}

/** Makes both meta pages lead to the same keys, as a commit without writes does. */
export function commitNothing(target: Target): void {
  change(databaseOf(target), (bytes) => {
    const meta = newestMeta(bytes);
    bytes.copy(bytes, PAGE_BYTES - meta + 8, meta + 8, meta + PAGE_BYTES);
    return bytes;
  });
}

/** Gives the older meta page the later root, as a slow copy can. */
export function swapRoots(target: Target): void {
  change(databaseOf(target), () => {
    // The last commit of an aged member may have no writes, and then both roots lead to the same keys.
    const bytes = Buffer.from(target.aged.images.at(-2) as Buffer);
    const [a, b] = [0, PAGE_BYTES].map((meta) => bytes.readUInt32LE(meta + 32) * PAGE_BYTES) as [number, number];
    const before = Buffer.from(bytes);
    before.copy(bytes, a + 8, b + 8, b + PAGE_BYTES);
    before.copy(bytes, b + 8, a + 8, a + PAGE_BYTES);
    return bytes;
  });
}

export function eraseRoot(target: Target): void {
  change(databaseOf(target), (bytes) => {
    const at = rootOfKeys(bytes) * PAGE_BYTES;
    return bytes.fill(0, at, at + PAGE_BYTES);
  });
}

const newestMeta = (bytes: Buffer): number =>
  bytes.readUInt32LE(64) > bytes.readUInt32LE(PAGE_BYTES + 64) ? 0 : PAGE_BYTES;

export function rootOfKeys(bytes: Buffer): number {
  const meta = newestMeta(bytes);
  return bytes.readUInt32LE(bytes.indexOf("key", bytes.readUInt32LE(meta + 32) * PAGE_BYTES) + "key".length);
}
