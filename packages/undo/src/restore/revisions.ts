// Takes back what certain revisions have written to a range, and keeps what the revisions between them have written.
import { badArgs, ERROR, ExitError, fromBytes, keyText, toBytes } from "@etcd-ts/cli";
import type { KeySpan, Source } from "@etcd-ts/sources";
import type { Revisions } from "../changes/own-writes.ts";
import type { WantedState } from "../changes/wanted.ts";
import type { Connection } from "../connection.ts";
import { aboutSource, type OpenSource, type SourceOptions, statesAt } from "./keys.ts";
import { withChecks } from "./kubernetes.ts";

export interface RevisionList {
  /** In order. */
  readonly ranges: readonly Revisions[];
  readonly first: number;
  readonly last: number;
}

/** Reads the value of --undo beside a key. @throws ExitError */
export function parseRevisions(text: string): RevisionList {
  const ranges: Revisions[] = [];
  for (const part of text.split(",")) {
    const [, first, last = first] = /^(\d{1,15})(?:-(\d{1,15}))?$/.exec(part) ?? [];
    const isInOrder = Number(first) > (ranges.at(-1)?.[1] ?? 1) && Number(first) <= Number(last);
    if (!isInOrder) throw badArgs("with a key, --undo takes revisions as revert and import print them: 120-158,160");
    ranges.push([Number(first), Number(last)]);
  }
  return { ranges, first: ranges[0]?.[0] ?? 0, last: ranges.at(-1)?.[1] ?? 0 };
}

interface Options extends SourceOptions {
  readonly span: KeySpan;
  readonly revisions: RevisionList;
  readonly openHistory: OpenSource;
  /** Writes Kubernetes objects without their checks. */
  readonly skipsChecks: boolean;
}

/** Returns the revision that each written key goes back to, and the keys that another revision has changed last. */
async function writtenKeys(history: Source, span: KeySpan, { ranges, first, last }: RevisionList) {
  const earlier = new Map<string, number>();
  const lastOfOthers = new Map<string, number>();
  const overwritten = new Set<string>();
  let at = 0;
  for await (const changes of history.changes({ ...span, from: first, to: last, keysOnly: true })) {
    for (const { key, revision } of changes) {
      const name = fromBytes(key);
      while ((ranges[at]?.[1] ?? revision) < revision) at++;
      if (revision >= (ranges[at]?.[0] ?? Number.POSITIVE_INFINITY)) {
        earlier.set(name, lastOfOthers.get(name) ?? first - 1);
        overwritten.delete(name);
      } else {
        lastOfOthers.set(name, revision);
        overwritten.add(name);
      }
    }
  }
  return { earlier, overwritten };
}

/** The run must also protect the keys that have changed after the last of the revisions. @throws ExitError */
export async function withoutRevisions(connection: Connection, options: Options): Promise<WantedState> {
  const { span, revisions, skipsChecks } = options;
  await using history = await options.openHistory(span);
  const { last: current } = await history.revisions();
  if (revisions.last > current)
    throw new ExitError(ERROR, `--undo names revision ${revisions.last}, but the cluster is at ${current}`);
  const { earlier, overwritten } = await writtenKeys(history, span, revisions);
  if (earlier.size === 0) throw new ExitError(ERROR, "those revisions have changed none of these keys");

  const wanted: WantedState = {
    id: `undo ${revisions.ranges.join(" ")} "${keyText(span.key)}" "${keyText(span.rangeEnd)}"`,
    readableKey: span.key,
    isChangedByOthers: (key) => overwritten.has(fromBytes(key)),
    async *groups() {
      for (const [revision, names] of Map.groupBy(earlier.keys(), (name) => earlier.get(name) ?? 0))
        yield* statesAt(connection, names.map(toBytes), revision);
    },
  };
  if (skipsChecks) return wanted;
  const sourceRevision = revisions.first - 1;
  return withChecks(connection, wanted, { ...options, ...aboutSource(options, sourceRevision), sourceRevision });
}
