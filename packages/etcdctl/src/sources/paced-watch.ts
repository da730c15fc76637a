// Reads past changes with watches, one response of up to 1,000 revisions at a time. Between two of them the watch is
// closed, because etcd would go on at once, and block writes nearly all the time.
import { setTimeout as delay } from "node:timers/promises";
import { Code, type WatchResponse } from "@etcd-ts/client/wire";
import {
  type Change,
  type ChangeRequest,
  CompactedError,
  changeOf,
  FRAGMENTS,
  type KeySpan,
  type WatchClient,
  WatchCompactedError,
  watchRevisions,
  withoutValues,
} from "@etcd-ts/sources";
import { isRefused, rpcCodeOf } from "../errors.ts";

/** etcd's limit for one response. */
const RESPONSE_REVISIONS = 1_000;
/** Pause after a response, as a multiple of the time that it took. Applies while other clients write. */
const PAUSE_FACTOR = 4;
/** A watch fails when its member stops, or has forgotten the token. The next one usually works. */
const FAILURES_MAX = 3;

interface Replay extends Omit<ChangeRequest, keyof KeySpan> {
  readonly from: number;
  /** The cluster's revision just before. */
  readonly latest: number;
  /** Whether 1,000 revisions may be too large for one response. */
  readonly mayBeLarge: boolean;
  readonly pause?: (ms: number, signal: AbortSignal) => Promise<void>;
}

/** Yields the changes of some ranges, oldest first. @throws CompactedError */
export async function* watchedChanges(
  client: WatchClient,
  spans: readonly KeySpan[],
  replay: Replay,
): AsyncGenerator<readonly Change[]> {
  const [only] = spans;
  if (only && spans.length === 1) return yield* changesOfSpan(client, only, replay);
  // One after the other, so that the pauses hold for all of them.
  const all: Change[] = [];
  for (const span of spans) {
    for await (const changes of changesOfSpan(client, span, replay)) for (const each of changes) all.push(each);
  }
  yield all.sort((a, b) => a.revision - b.revision);
}

async function* changesOfSpan(client: WatchClient, span: KeySpan, replay: Replay): AsyncGenerator<readonly Change[]> {
  const { to, keysOnly, signal = new AbortController().signal } = replay;
  const { pause = (ms) => delay(ms, undefined, { signal }) } = replay;
  let { from: next, latest, mayBeLarge: fragment } = replay;
  let needsFragments = false;
  for (let failures = 0; next <= to; ) {
    const startMs = performance.now();
    const seen = { revisions: 0, revision: 0, pauseMs: 0, isComplete: false };
    const onResponse = ({ header, events, created, fragment: isPart }: WatchResponse): boolean => {
      if (created) return true;
      if (isPart && events.length > FRAGMENTS.eventsMax && !needsFragments) fragment = false;
      seen.isComplete = events.length === 0 && (header?.revision ?? 0) >= to;
      if (seen.isComplete || (isPart && !fragment)) return false;
      if (seen.revisions === 0 && header?.revision !== latest)
        seen.pauseMs = PAUSE_FACTOR * (performance.now() - startMs);
      latest = header?.revision ?? latest;
      for (const { kv } of events) {
        if (kv!.modRevision !== seen.revision) seen.revisions++;
        seen.revision = kv!.modRevision;
      }
      return true;
    };
    const endsAfter = (response: WatchResponse): boolean =>
      !response.fragment && (seen.revisions >= RESPONSE_REVISIONS || seen.revision >= to);
    const prevKv = Boolean(replay.withPrevious);
    const options = { ...span, startRevision: next, fragment, prevKv, asksForProgress: true, signal };
    try {
      for await (const events of watchRevisions(client, { ...options, onResponse, endsAfter })) {
        const changes = events.map(changeOf);
        if (changes[0]!.revision > to) return;
        next = changes[0]!.revision + 1;
        failures = 0;
        yield keysOnly ? changes.map(withoutValues) : changes;
      }
    } catch (error) {
      if (error instanceof WatchCompactedError) throw new CompactedError(`revision ${next} has been compacted`);
      // The response was larger than the client accepts, so fragments are needed whatever they cost.
      if (rpcCodeOf(error) === Code.ResourceExhausted) [fragment, needsFragments] = [true, true];
      if (signal.aborted || isRefused(error) || ++failures >= FAILURES_MAX) throw error;
    }
    if (seen.isComplete) return;
    if (next <= to && seen.pauseMs > 0) await pause(seen.pauseMs, signal);
  }
}
