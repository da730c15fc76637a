// Names of the objects. A segment's name says what it covers, so that a listing alone gives the timeline.
import type { StoredObject } from "./store/object-store.ts";

export const WRITERS = "writers/";
export const READERS = "readers/";

export const isOwnFolder = (name: string): boolean => /^(writers|readers|chain-\d+)$/.test(name);

/** Returns whether a name is that of a file or folder which desktops, NAS systems and file systems add by themselves. */
export const isLitter = (name: string): boolean =>
  /^([.@#$]|(thumbs\.db|desktop\.ini|lost\+found\/?|system volume information\/?)$)/i.test(name);

/** Numbers of consecutive frames of a chain, both included. */
interface FrameRange {
  readonly firstFrame: number;
  readonly lastFrame: number;
}

/** The writer has seen every change from `sinceMs` to `untilMs` when it was made. */
export interface Coverage {
  readonly sinceMs: number;
  readonly untilMs: number;
}

export interface SegmentFacts extends FrameRange, Coverage {
  readonly chain: number;
  /** The segment has the revisions after this one, up to `lastRevision`. */
  readonly afterRevision: number;
  readonly lastRevision: number;
}

export interface Segment extends SegmentFacts, StoredObject {}

const padded = (number: number, digits: number): string => String(number).padStart(digits, "0");
export const chainFolder = (chain: number): string => `chain-${padded(chain, 4)}`;
const framesText = ({ firstFrame, lastFrame }: FrameRange): string =>
  `${padded(firstFrame, 10)}-${padded(lastFrame, 10)}`;

export const writerName = (generation: number): string => `${WRITERS}${padded(generation, 10)}.json`;

/** Returns the names of the writers' states, oldest first. */
export const writerNames = (objects: readonly StoredObject[]): string[] =>
  objects.flatMap(({ name }) => (/^writers\/\d+\.json$/.test(name) ? name : [])).sort();

/** Returns the name of a base without its ending: `.json` for the description, `.db.gz` for the snapshot. */
export const baseName = (chain: number, startMs: number): string =>
  `${chainFolder(chain)}/base-${new Date(startMs).toISOString().replace(/[-:.]/g, "")}`;

/** Returns when the writer began to save a base; undefined unless it has given this name to a description. */
export function timeOfBase(name: string): number | undefined {
  const parts = /^chain-\d+\/base-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)(\d{3})\d*Z\.json$/.exec(name);
  const [year = 0, month = 1, ...rest] = parts?.slice(1).map(Number) ?? [];
  return parts ? Date.UTC(year, month - 1, ...rest) : undefined;
}

/** Returns the name of the marker which says that the frames from `frame` on were removed on purpose. */
export const prunedName = (chain: number, frame: number): string => `${chainFolder(chain)}/pruned-${padded(frame, 10)}`;

/** Returns the name of the marker which says that a chain has ended with this frame. */
export const endName = (chain: number, frame: number): string => `${chainFolder(chain)}/end-${padded(frame, 10)}`;

/** Returns the name of the marker which says that the cluster was wiped or replaced after this chain. */
export const replacedName = (chain: number): string => `${chainFolder(chain)}/replaced`;

export const segmentName = (facts: SegmentFacts): string =>
  `${chainFolder(facts.chain)}/changes-${framesText(facts)}` +
  `-r${facts.afterRevision}-${facts.lastRevision}-t${facts.sinceMs}-${facts.untilMs}.seg`;

/** Returns a pattern for the name of a segment that is known only by its first frame. */
export const segmentPattern = (chain: number, firstFrame: number): string =>
  `${chainFolder(chain)}/changes-${padded(firstFrame, 10)}-*.seg`;

export type Named =
  | ({ readonly kind: "segment" } & SegmentFacts)
  | { readonly kind: "pruned" | "end"; readonly chain: number; readonly frame: number }
  | { readonly kind: "base" | "snapshot" | "replaced"; readonly chain: number };

/** Returns undefined for an object that is not part of a chain. */
export function parseName(name: string): Named | undefined {
  const [, folder, file = ""] = /^chain-(\d+)\/(.+)$/.exec(name) ?? [];
  const chain = Number(folder);
  if (file === "replaced") return { kind: "replaced", chain };
  if (/^base-\d+T\d+Z\.json$/.test(file)) return { kind: "base", chain };
  if (/^base-\d+T\d+Z\.db\.gz(\.age)?$/.test(file)) return { kind: "snapshot", chain };
  const numbers = (file.match(/\d+/g) ?? []).map(Number);
  const [firstFrame = 0, lastFrame = 0, afterRevision = 0, lastRevision = 0, sinceMs = 0, untilMs = 0] = numbers;
  if (/^pruned-\d+$/.test(file)) return { kind: "pruned", chain, frame: firstFrame };
  if (/^end-\d+$/.test(file)) return { kind: "end", chain, frame: firstFrame };
  if (!/^changes-\d+-\d+-r\d+-\d+-t\d+-\d+\.seg$/.test(file)) return undefined;
  return { kind: "segment", chain, firstFrame, lastFrame, afterRevision, lastRevision, sinceMs, untilMs };
}
