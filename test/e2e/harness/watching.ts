/**
 * Checks watch responses against the sequence of all changes, for etcd's guarantees:
 *
 * - ordered: revisions increase within a stream;
 * - unique: no event occurs twice;
 * - atomic: all events of a revision are in one response;
 * - reliable: no event is missing between the first and the last one received;
 * - resumable: a stream with a start revision begins with the first event at or after it;
 * - bookmarkable: a progress notification for a revision follows all events up to it;
 * - the previous value of an event is the one written by the change before it.
 */
import type { Change } from "./linearizability.ts";

export interface RecordedEvent extends Change {
  /** The previous value, if there was one. */
  readonly previous: string | undefined;
}

export interface RecordedResponse {
  /** The revision in the header. */
  readonly revision: number;
  /** Whether this is the response to a progress request, which covers all watches of the stream. */
  readonly isForAll: boolean;
  readonly events: readonly RecordedEvent[];
}

export interface RecordedStream {
  readonly name: string;
  readonly endpoint: string;
  /** The requested start revision. */
  readonly from: number;
  readonly responses: readonly RecordedResponse[];
}

/** Returns the violations as messages. `changes` are those of the watched range, in order. */
export function checkStream(stream: RecordedStream, changes: readonly Change[]): string[] {
  const problems: string[] = [];
  const where = `watch ${stream.name} from ${stream.from}`;
  const report = (text: string): void => {
    if (problems.length < 5) problems.push(`${where}: ${text}`);
  };
  const before = new Map<string, string | undefined>();
  let next = 0;
  for (; next < changes.length && (changes[next] as Change).revision < stream.from; next++) {
    const { key, value } = changes[next] as Change;
    before.set(key, value);
  }
  let lastOfResponse = 0;
  for (const { events, revision } of stream.responses) {
    if (events.length === 0) {
      const pending = changes[next];
      if (pending && pending.revision <= revision) {
        report(`progress notification for revision ${revision} arrived before ${text(pending)}`);
      }
      continue;
    }
    for (const event of events) {
      if (event.revision <= lastOfResponse) {
        report(`revision ${event.revision} comes in a later response than revision ${lastOfResponse}`);
      }
      const expected = changes[next];
      if (!expected || !isSame(event, expected)) {
        report(`got ${text(event)}, expected ${expected ? text(expected) : "nothing"}`);
        return problems;
      }
      if (event.previous !== before.get(event.key)) {
        report(`${text(event)} has the previous value ${event.previous}, expected ${before.get(event.key)}`);
      }
      before.set(event.key, event.value);
      next++;
    }
    const last = events.at(-1)?.revision ?? 0;
    if (changes[next]?.revision === last) report(`revision ${last} is incomplete in its response`);
    lastOfResponse = last;
  }
  return problems;
}

const isSame = (a: Change, b: Change): boolean => a.revision === b.revision && a.key === b.key && a.value === b.value;

const text = ({ revision, key, value }: Change): string =>
  `revision ${revision} ${value === undefined ? `delete ${key}` : `put ${key}=${value}`}`;
