/** Disk space of a repair. A repair that filled the disk would end the member, whose log the quorum may need. */
import fs from "node:fs";
import path from "node:path";
import { freeBytesOf } from "@etcd-ts/formats/disk-space";
import { humanBytes } from "../../lib/go-format.ts";
import { isDivergedName } from "../../storage/index.ts";
import { RESERVE_BYTES } from "../snapshots/received-databases.ts";

const shortageText = (neededBytes: number, freeBytes: number): string =>
  `the repair needs ${humanBytes(neededBytes)} of free space on the disk of the data directory, which has ` +
  `${humanBytes(freeBytes)}; free some space there (see \`df -h\`), and the repair begins by itself`;

/** Names the databases that earlier repairs have kept, which only the operator may delete. */
function keptFilesText(dir: string): string {
  const files = fs
    .readdirSync(dir)
    .filter(isDivergedName)
    .map((name) => path.join(dir, name))
    .map((file) => `${file} (${humanBytes(fs.statSync(file, { throwIfNoEntry: false })?.size ?? 0)})`);
  if (files.length === 0) return "";
  return `; earlier repairs have kept ${files.join(" and ")}, which may have the last copy of some keys, and can be moved to another disk`;
}

/** Returns what the operator must do before a database of this size can be replaced; undefined if there is room. */
export function spaceShortage(dir: string, databaseBytes: number): string | undefined {
  // The leader's database is stored as it arrives, and then converted.
  const neededBytes = 2 * databaseBytes + RESERVE_BYTES;
  const freeBytes = freeBytesOf(dir);
  return freeBytes < neededBytes ? shortageText(neededBytes, freeBytes) + keptFilesText(dir) : undefined;
}
