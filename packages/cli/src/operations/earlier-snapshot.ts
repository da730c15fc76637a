// A snapshot replaces only an earlier state of its own history. Any other stays, under a dated name, until the user deletes it.
import fs from "node:fs";
import path from "node:path";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { datedName, linkSafely, renameSafely, syncDirectory } from "@etcd-ts/formats/publish";
import { EMPTY_REVISION, ExitError, type Output, report, warning } from "../index.ts";
import { breakBetween, type Lineage, lineageInGzipHeader, sharesMember } from "./lineage.ts";

/** With this argument, etcdutl sends the lineage of a snapshot to the etcdctl that has started it. */
export const LINEAGE_ARGUMENT = "__lineage";

const KEPT_INFIX = ".replaced-";

/** Reads the database of a file or an object. */
export type LineageReader = (location: string) => Promise<Lineage>;

/**
 * What has a name. `none`: a write destroys nothing. `unknown`: something that cannot be read as a snapshot.
 * `hidden`: the place does not tell whether the name is taken.
 */
type Found = Lineage | "none" | "unknown" | "hidden";

/** The errors of `lstat` which show that there is no such file. */
const ABSENT = ["ENOENT", "ENOTDIR", "ENAMETOOLONG"];

/** A folder or a bucket. */
export interface SnapshotPlace {
  look(location: string): Promise<Found>;
  /** Unlike `look`, it always reads the database, so it also tells the removed members. */
  readonly read: LineageReader;
  /** Gives the content a second location, which outlasts a write to the first. */
  keep(move: Readonly<Record<"from" | "to", string>>): Promise<void>;
}

/** The snapshot that is about to get its name. */
export interface Successor {
  /** Gets the warning. */
  readonly err: Output;
  /** For a failure to keep the earlier snapshot. */
  readonly exitCode: number;
  /** Returns undefined if the member has not told it. */
  lineage(): Lineage | undefined;
  /** Returns the latest state of the cluster, which may be ahead of a follower, or of a save that took long. */
  latest?(): Promise<Lineage | undefined>;
  /** Reads the removed members from the new snapshot, because no call tells them. */
  removedIds?(): Promise<readonly string[] | undefined>;
  /** Returns why the snapshot at the location is worth more, even if this one continues it. */
  reasonToPrefer?(location: string): Promise<string | undefined>;
}

const breakBefore = (later: Lineage | undefined, earlier: Lineage): string | undefined =>
  later ? breakBetween(earlier, later) : "the member has not told its revision";

async function reasonToKeep(place: SnapshotPlace, location: string, successor: Successor): Promise<string | undefined> {
  const earlier = await place.look(location);
  if (earlier === "unknown" || earlier === "hidden") return "it cannot be read as a snapshot";
  if (earlier === "none" || earlier.revision <= EMPTY_REVISION) return undefined;
  const preference = await successor.reasonToPrefer?.(location);
  if (preference !== undefined) return preference;

  const later = successor.lineage();
  const reason = breakBefore(later, earlier);
  if (reason === undefined || breakBefore(await successor.latest?.(), earlier) === undefined) return undefined;
  if (!later || sharesMember(earlier, later)) return reason;

  // All members may have been replaced. Only the databases tell that, and both may have to be unpacked.
  const removedIds = later.removedIds ?? (await successor.removedIds?.());
  if (!removedIds?.length) return reason;
  return breakBetween(await place.read(location).catch(() => earlier), { ...later, removedIds });
}

async function freeKeptName(place: SnapshotPlace, location: string): Promise<string> {
  const dated = datedName(`${location}${KEPT_INFIX}`, Date.now());
  for (let number = 1; ; number++) {
    const name = number === 1 ? dated : `${dated}-${number}`;
    const found = await place.look(name);
    // Amazon hides every free name from a user who may not list, so the search would never end.
    if (found === "none" || found === "hidden") return name;
  }
}

/**
 * Keeps what is at the location, unless the successor continues it. Call it just before the successor is published.
 * @throws ExitError if the earlier snapshot must be kept, and cannot
 */
export async function keepEarlier(place: SnapshotPlace, location: string, successor: Successor): Promise<void> {
  const reason = await reasonToKeep(place, location, successor);
  if (reason === undefined) return;

  const name = await freeKeptName(place, location);
  await place.keep({ from: location, to: name }).catch((error: unknown) => {
    const text = `the earlier ${location} must be kept, because ${reason}, but that has failed: ${errnoText(error)}`;
    throw new ExitError(successor.exitCode, `${text}. Move it away, or save to another name`, { cause: error });
  });
  report(successor.err, warning(`the earlier ${location} is kept as ${name}, because ${reason}.`));
}

/** Files. It reads each only once, so a caller may look ahead while it downloads. */
export class SnapshotFolder implements SnapshotPlace {
  readonly read: LineageReader;
  readonly #seen = new Map<string, Promise<Lineage | "unknown">>();

  constructor(read: LineageReader) {
    this.read = (file) => read(path.resolve(file));
  }

  async look(file: string): Promise<Found> {
    const stats = await fs.promises
      .lstat(file, { bigint: true })
      .catch(({ code = "" }: NodeJS.ErrnoException) => (ABSENT.includes(code) ? "none" : "hidden"));
    if (typeof stats === "string") return stats;
    // A symbolic link is replaced, and its target stays.
    if (!stats.isFile() || stats.size === 0n) return "none";

    const version = [file, stats.ino, stats.size, stats.mtimeNs].join();
    const lineage = this.#seen.get(version) ?? this.#lineageOf(file).catch(() => "unknown" as const);
    this.#seen.set(version, lineage);
    return lineage;
  }

  async #lineageOf(file: string): Promise<Lineage> {
    return lineageInGzipHeader(file) ?? this.read(file);
  }

  async keep({ from, to }: Readonly<Record<"from" | "to", string>>): Promise<void> {
    // With a link, the name never lacks a snapshot. Shares and mounted buckets may have none.
    await linkSafely(from, to).catch(() => renameSafely(from, to));
    await syncDirectory(path.dirname(to));
  }
}
