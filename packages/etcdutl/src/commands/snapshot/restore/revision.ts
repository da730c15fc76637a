// Chooses the revision at which a restored cluster starts. A snapshot does not tell which revisions clients have seen since,
// nor whether the cluster has been restored before. So the revision follows the clock, faster than a cluster can write.
import type { Plan } from "./plan.ts";

/** With these two, a revision has at most 14 digits until 2056. Lua prints no more than that, and a double holds 15. */
const CLOCK_START_MS = Date.UTC(2025, 0, 1);
const REVISIONS_PER_MS = 100;
const WEEK_MS = 7 * 24 * 3_600_000;
/** More than a cluster writes in a week at 1500 revisions per second; recommended by etcd's documentation. */
const BUMP_PER_WEEK = 1_000_000_000;
/** A minimum that is ahead of the clock by less than this still rises, at a tenth of the clock's pace. */
const LEAD_MAX = 10 * BUMP_PER_WEEK;

export interface RevisionFacts {
  /** The revision of the snapshot. */
  readonly revision: number;
  /** When the snapshot was taken, as far as that is known. */
  readonly takenMs: number;
  /** The highest revision in its backup repository, or in the data that it replaces. */
  readonly highest?: number | undefined;
  readonly nowMs: number;
}

export interface NewRevision {
  readonly amount: bigint;
  /** Set if the revision is ahead of the clock: until then, a restore from an older snapshot would start below it. */
  readonly aheadUntilMs: number | undefined;
}

export function newRevision({ revision, takenMs, highest = 0, nowMs }: RevisionFacts): NewRevision {
  const clock = (nowMs - CLOCK_START_MS) * REVISIONS_PER_MS;
  const weeks = Math.max(1, Math.ceil((nowMs - takenMs) / WEEK_MS));
  const minimum = Math.max(revision + weeks * BUMP_PER_WEEK, highest + BUMP_PER_WEEK);
  // Soon after a restore, the minimum decides. Two restores of one snapshot must differ then too.
  const start = Math.max(clock, minimum + Math.floor(Math.max(0, clock - minimum + LEAD_MAX) / 10));
  const aheadUntilMs = start > clock ? CLOCK_START_MS + Math.ceil(start / REVISIONS_PER_MS) : undefined;
  return { amount: BigInt(start - revision), aheadUntilMs };
}

const PURPOSE = "so that clients notice the restore";

/** Explains the new revision in one line or two. */
export function revisionLines(bump: Plan["bump"], revision: number): Lines {
  const isPlain = bump.value > 0n && bump.aheadUntilMs === undefined;
  if (isPlain) return [`${revision} (raised from ${BigInt(revision) - bump.value}, ${PURPOSE})`];
  const [first, ...rest] = bumpReason(bump);
  return [`${revision}: ${first}`, ...rest];
}

type Lines = readonly [string, ...string[]];

/** Explains the amount. */
export function bumpReason({ value, origin, aheadUntilMs }: Plan["bump"]): Lines {
  if (value === 0n) return ["the same as in the snapshot"];
  const amount = `${value} above the snapshot`;
  if (origin !== "the clock") return [amount];
  if (aheadUntilMs === undefined) return [`${amount}, ${PURPOSE}.`];
  // A date has at most four digits for the year.
  const until = new Date(Math.min(aheadUntilMs + 60_000, Date.UTC(9999, 0))).toISOString().slice(0, 16);
  return [
    `${amount}. After an earlier restore, this is ahead of the clock.`,
    `Until ${until.replace("T", " ")} UTC, a restore from an older snapshot needs a --bump-revision that takes it higher.`,
  ];
}
