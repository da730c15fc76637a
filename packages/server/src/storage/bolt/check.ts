/** Integrity checks of a bbolt file: a fast one that stops at the first problem, and a slow one that lists them. */
import { compareBytes, keyString, utf8Bytes, utf8Text } from "../../lib/bytes.ts";
import { crc32c } from "../../lib/crc32c.ts";
import { compareRanges, readUint64, viewOf } from "../pages/page-file.ts";
import { ReadAhead } from "../pages/read-ahead.ts";
import { ListCursor, type RowVisitor } from "../pages/rows.ts";
import {
  BoltError,
  ELEMENT_BYTES,
  FLAG_BRANCH,
  FLAG_FREELIST,
  FLAG_LEAF,
  FREELIST_COUNT_OVERFLOW,
  PAGE_HEADER_BYTES,
} from "./format.ts";
import type { DatabaseSummary } from "./hash.ts";
import {
  BoltPages,
  branchElement,
  bucketRoot,
  DEPTH_MAX,
  leafElement,
  type Page,
  PageSet,
  quotedName,
} from "./pages.ts";
import { bucketRoots, LeafWalk } from "./walk.ts";

export interface BoltSummary extends DatabaseSummary {
  readonly buckets: number;
}

/**
 * Checks the whole file and summarizes it in one pass. Returns undefined if the file is damaged or stores its freelist;
 * both need {@link listProblems}.
 * @param visitorOf returns a function that sees each row of a bucket
 */
export function inspectFile(
  path: string,
  onProgress?: (bytesRead: number) => void,
  visitorOf?: (bucket: string) => RowVisitor,
): BoltSummary | undefined {
  using pages = new BoltPages(path, { refusesRevisits: true });
  try {
    if (pages.meta.freelist !== undefined) return undefined;
    const sum = { hash: 0, totalKeys: 0, revision: 0 };
    const roots = bucketRoots(pages);
    for (const [name, root] of roots) {
      sum.hash = crc32c(utf8Bytes(name), sum.hash);
      const isKey = name === "key";
      const visit = visitorOf?.(name);
      for (const walk = new LeafWalk(pages, root); walk.next();) {
        sumLeaf(walk, isKey, sum, visit);
        if (typeof root === "number") onProgress?.(pages.file.bytesRead);
      }
    }
    return { ...sum, buckets: roots.length };
  } catch (error) {
    if (error instanceof BoltError) return undefined;
    throw error;
  }
}

/** Keys and values of a leaf are usually contiguous, so they are hashed in one call. */
function sumLeaf(
  leaf: LeafWalk,
  isKey: boolean,
  total: Record<keyof DatabaseSummary, number>,
  visit?: RowVisitor,
): void {
  const { buffer, at: page, count, low, high } = leaf;
  const { file } = leaf.pages;
  const view = viewOf(buffer);
  const end = page + leaf.bytes;
  let { hash } = total;
  let runFrom = 0;
  let runTo = 0;
  let previousAt = 0;
  let previousEnd = 0;
  const row = new ListCursor([]);
  row.keyIn = buffer;
  row.valueIn = buffer;
  for (let i = 0; i < count; i++) {
    const at = page + PAGE_HEADER_BYTES + i * ELEMENT_BYTES;
    const keyAt = at + view.getUint32(at + 4, true);
    const keyEnd = keyAt + view.getUint32(at + 8, true);
    const valueEnd = keyEnd + view.getUint32(at + 12, true);
    if (valueEnd > end || view.getUint32(at, true) !== 0) throw new BoltError("invalid element");
    if (i > 0) {
      if (compareRanges(buffer, previousAt, previousEnd, buffer, keyAt, keyEnd) >= 0)
        throw new BoltError("keys out of order");
    } else if (low.page && compareRanges(buffer, keyAt, keyEnd, low.page, low.at, low.end) < 0) {
      throw new BoltError("keys out of order");
    }
    previousAt = keyAt;
    previousEnd = keyEnd;
    if (keyAt !== runTo) {
      if (runTo > runFrom) hash = file.crc(buffer, runFrom, runTo - runFrom, hash);
      runFrom = keyAt;
    }
    runTo = valueEnd;
    row.keyAt = keyAt;
    row.keyEnd = keyEnd;
    row.valueAt = keyEnd;
    row.valueEnd = valueEnd;
    visit?.(row);
    if (isKey && i === count - 1 && keyEnd - keyAt >= 8) total.revision = Number(buffer.readBigUInt64BE(keyAt));
  }
  if (count > 0 && high.page && compareRanges(buffer, previousAt, previousEnd, high.page, high.at, high.end) >= 0) {
    throw new BoltError("keys out of order");
  }
  if (runTo > runFrom) hash = file.crc(buffer, runFrom, runTo - runFrom, hash);
  total.hash = hash;
  total.totalKeys += count;
}

export interface BoltProblem {
  /** `noFreelist` loses no rows, because a rewrite of the file builds a new freelist. */
  readonly kind: "noFreelist" | "damage";
  readonly text: string;
}

/** Maximum number of problems reported; a broken file can have any number of them. */
const PROBLEMS_MAX = 100;

/**
 * Performs bbolt's check: every page is either reached exactly once, or free, or part of the freelist; each page has a
 * valid type; keys ascend within and across pages. Uses one bit of memory per page.
 */
export function listProblems(pages: BoltPages): BoltProblem[] {
  const { meta } = pages;
  const problems: BoltProblem[] = [];
  const report = (text: string, kind: BoltProblem["kind"] = "damage"): void => {
    if (problems.length < PROBLEMS_MAX) problems.push({ kind, text });
  };
  const isInFile = (number: number): boolean => number >= 2 && number < meta.highWater;
  const endOf = (page: Page): number => page.number + page.bytes.length / meta.pageSizeBytes;
  const reached = new PageSet(meta.highWater);
  let free: PageSet | undefined;
  let ahead: ReadAhead | undefined;

  const reach = (page: Page): boolean => {
    let isFirst = true;
    for (let n = page.number; n < endOf(page); n++) {
      if (!reached.add(n)) {
        report(`page ${n}: multiple references`);
        isFirst = false;
      }
      if (free?.has(n)) report(`page ${n}: reachable freed`);
    }
    return isFirst;
  };

  const readFreelist = (): void => {
    if (meta.freelist === undefined) return;
    free = new PageSet(meta.highWater);
    const page = pages.read(meta.freelist);
    if (page.flags !== FLAG_FREELIST) {
      report(`page ${page.number}: invalid type: it should be the freelist`, "noFreelist");
      return;
    }
    for (let n = page.number; n < endOf(page); n++) reached.add(n);
    const isLong = page.count === FREELIST_COUNT_OVERFLOW;
    const count = isLong ? readUint64(page.bytes, PAGE_HEADER_BYTES) : page.count;
    const start = PAGE_HEADER_BYTES + (isLong ? 8 : 0);
    if (count > (page.bytes.length - start) / 8) {
      report(`page ${page.number}: a freelist of ${count} pages does not fit in it`);
      return;
    }
    for (let i = 0; i < count; i++) {
      const n = readUint64(page.bytes, start + 8 * i);
      if (!isInFile(n)) report(`page ${n}: out of bounds: ${meta.highWater} (freelist)`);
      else if (!free.add(n)) report(`page ${n}: already freed`);
    }
  };

  /** Checks a subtree, whose keys must be at or above `low` and below `high`. */
  const walk = (number: number, low: Buffer | undefined, high: Buffer | undefined, depth: number): void => {
    if (problems.length >= PROBLEMS_MAX) return;
    if (!isInFile(number)) {
      report(`page ${number}: out of bounds: ${meta.highWater}`);
      return;
    }
    if (depth === 0) {
      report(`page ${number}: the tree is too deep`);
      return;
    }
    let page: Page;
    try {
      page = pages.read(number);
    } catch (error) {
      report((error as Error).message);
      return;
    }
    if (!reach(page)) return;
    if (page.flags === FLAG_LEAF) ahead?.atLeaf(number, DEPTH_MAX - depth);
    if (page.flags === FLAG_LEAF) checkLeaf(page, low, high);
    else if (page.flags === FLAG_BRANCH) checkBranch(page, low, high, depth);
    else report(`page ${number}: invalid type: ${page.flags}`);
  };

  const checkOrder = (page: Page, key: Buffer, previous?: Buffer, low?: Buffer, high?: Buffer): void => {
    const name = () => quotedName(keyString(key));
    if (previous && compareBytes(previous, key) >= 0) report(`page ${page.number}: key ${name()} is out of order`);
    if (low && compareBytes(key, low) < 0) report(`page ${page.number}: key ${name()} is below its parent's key`);
    if (high && compareBytes(key, high) >= 0)
      report(`page ${page.number}: key ${name()} is above its parent's next key`);
  };

  const checkLeaf = (page: Page, low: Buffer | undefined, high: Buffer | undefined): void => {
    let previous: Buffer | undefined;
    for (let i = 0; i < page.count; i++) {
      const { key, value, isBucket } = leafElement(page, i);
      checkOrder(page, key, previous, low, high);
      previous = key;
      if (!isBucket) continue;
      const root = bucketRoot(value, utf8Text(key));
      if (typeof root === "number") checkTree(root);
      else checkLeaf(root, undefined, undefined);
    }
  };

  const checkBranch = (page: Page, low: Buffer | undefined, high: Buffer | undefined, depth: number): void => {
    if (page.count === 0) report(`page ${page.number}: the branch has no children`);
    let previous: Buffer | undefined;
    for (let i = 0; i < page.count; i++) {
      const { key, child } = branchElement(page, i);
      checkOrder(page, key, previous, low, high);
      previous = key;
      const next = i + 1 < page.count ? branchElement(page, i + 1).key : high;
      walk(child, key, next, depth - 1);
    }
  };

  const reportErrors = (check: () => void): void => {
    try {
      check();
    } catch (error) {
      if (!(error instanceof BoltError)) throw error;
      report(error.message);
    }
  };

  const checkTree = (root: number): void => {
    const outer = ahead;
    ahead = new ReadAhead(pages.layout, { root, readsOverflow: true });
    reportErrors(() => walk(root, undefined, undefined, DEPTH_MAX));
    ahead = outer;
  };

  reportErrors(readFreelist);
  checkTree(meta.root);
  if (free && problems.length === 0) {
    for (let n = 2; n < meta.highWater; n++) {
      if (!reached.has(n) && !free.has(n)) report(`page ${n}: unreachable unfreed`);
    }
  }
  return problems;
}
