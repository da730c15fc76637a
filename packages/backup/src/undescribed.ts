// Retention for bases whose descriptions cannot be read. Their names tell only their chain and their time, so such a base
// never takes the place of a readable one, and keeps all changes that it may need.
import type { Base, Catalog, Chain, Span } from "./catalog.ts";
import { type Segment, timeOfBase } from "./names.ts";
import { keptBases, type Policy } from "./retention.ts";
import { DAY_MS } from "./time.ts";

export interface Undescribed {
  /** Of the description. */
  readonly name: string;
  readonly chain: number;
  readonly timeMs: number;
}

export function undescribedBases({ chains }: Catalog): Undescribed[] {
  return chains.flatMap(({ number, bases, objects }) =>
    objects.flatMap(({ name }) => {
      const timeMs = timeOfBase(name);
      return timeMs === undefined || bases.some((base) => base.name === name) ? [] : { name, chain: number, timeMs };
    }),
  );
}

/** Returns those that stay: all from the oldest base on that the rules would keep if every description were readable. */
export function heldBases(catalog: Catalog, policy: Policy, nowMs: number): Undescribed[] {
  const all = undescribedBases(catalog).filter(({ chain }) => !policy.droppedChains?.includes(chain));
  const model = catalog.spans.at(-1)?.bases.at(-1);
  if (all.length === 0 || !model) return all;
  const standIns = all.map((each) => standIn(catalog, each, model));
  const startMs = (span: Span): number => span.bases[0]?.timeMs ?? 0;
  const spans = [...catalog.spans, ...standIns].sort((a, b) => a.chain - b.chain || startMs(a) - startMs(b));
  const chains = catalog.chains.map((chain) => ({
    ...chain,
    objects: [...chain.objects, ...standIns.flatMap(({ bases }) => bases.map(({ snapshot }) => snapshot))],
  }));
  const kept = [...keptBases({ ...catalog, chains, spans }, policy, nowMs).keys()];
  return all.filter(({ chain, timeMs }) => kept.some((base) => base.chain === chain && base.timeMs <= timeMs));
}

/** Returns a span that lasts until the next base. Nothing shows that the next chain is of the same cluster. */
function standIn({ chains }: Catalog, { name, chain, timeMs }: Undescribed, model: Base): Span {
  const later = chains
    .flatMap(({ objects }) => objects.map((each) => timeOfBase(each.name) ?? 0))
    .filter((ms) => ms > timeMs);
  const untilMs = later.length > 0 ? Math.min(...later) - 1 : timeMs;
  const snapshot = { name, bytes: -1, sha256: "" };
  const base = { ...model, name, snapshot, chain, timeMs, frame: 0, revision: 0, reason: "", isAfterGap: false };
  const period = { sinceMs: timeMs, untilMs, firstFrame: 0, lastFrame: 0, afterRevision: 0, lastRevision: 0 };
  return {
    chain,
    bases: [base],
    segments: [],
    firstRevision: 0,
    lastRevision: 0,
    periods: [period],
    missing: undefined,
  };
}

/** Returns a test for the segments between the readable bases around one, from a day before its time on. */
export function mayNeed({ bases }: Chain, { name, timeMs }: Undescribed): (segment: Segment) => boolean {
  const before = bases.findLast((base) => base.name < name);
  const next = bases.find((base) => base.name > name);
  return ({ firstFrame, lastFrame, afterRevision, untilMs }) =>
    untilMs >= timeMs - DAY_MS &&
    lastFrame >= (before?.frame ?? 0) &&
    (!next || firstFrame <= next.frame || afterRevision < next.revision);
}
