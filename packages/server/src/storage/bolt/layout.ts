/** What reading ahead needs to know about the pages of bbolt. */
import { type PageFile, readUint64 } from "../pages/page-file.ts";
import type { PageLayout } from "../pages/sweep.ts";
import { ELEMENT_BYTES, FLAG_BRANCH, FLAG_LEAF, PAGE_HEADER_BYTES } from "./format.ts";

export const boltLayout = (file: PageFile, pageBytes: number): PageLayout => ({
  file,
  pageBytes,
  eachChild(page, visit) {
    if (page.readUInt16LE(8) !== FLAG_BRANCH) return;
    const end = Math.min(page.length, PAGE_HEADER_BYTES + page.readUInt16LE(10) * ELEMENT_BYTES);
    for (let at = PAGE_HEADER_BYTES; at + ELEMENT_BYTES <= end; at += ELEMENT_BYTES) visit(readUint64(page, at + 8));
  },
  eachOverflow(page, number, visit) {
    if (page.readUInt16LE(8) === FLAG_LEAF) visit(number + 1, page.readUInt32LE(12));
  },
});
