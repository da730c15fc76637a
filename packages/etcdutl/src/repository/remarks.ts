// What a user must know about a moment before relying on it.
import { type Catalog, type Moment, replacedSpans, timeText } from "@etcd-ts/backup";
import type { Reached } from "./replay.ts";

/** @param isLatest whether the user has named no moment */
export function remarksOn(catalog: Catalog, moment: Moment, replayed: Reached, isLatest: boolean): string[] {
  const alarms = [...new Set(replayed.alarms?.map(({ alarm }) => alarm))].join(" and ");
  return [
    isLatest && otherCluster(catalog),
    unsureUsers(catalog, moment, replayed),
    alarms &&
      `the cluster had the alarm ${alarms} at that restore point; a restored cluster has the alarm too, until you run \`etcdctl alarm disarm\`, unless --replace or --drop-alarms leaves it out`,
  ].filter((line): line is string => Boolean(line));
}

function otherCluster(catalog: Catalog): string | undefined {
  const span = replacedSpans(catalog).at(-1);
  if (!span) return undefined;
  const { chain, lastRevision, periods, bases } = span;
  const last = `the last restore point of cluster ${bases[0]!.clusterId} before that is ${timeText(periods.at(-1)!.untilMs)}`;
  return `the latest restore point belongs to a cluster that was wiped, restored or replaced after chain ${chain}; ${last}: --chain=${chain} --to-revision=${lastRevision}`;
}

/** etcd does not tell when users change, so the backup knows only two times between which they did. */
function unsureUsers(
  { writer }: Catalog,
  { span, bases, period, timeMs }: Moment,
  { revision }: Reached,
): string | undefined {
  const base = bases[0]!;
  const next = span.bases[span.bases.indexOf(base) + 1];
  // The backup may have ended before it had saved the base for the change.
  const pending = writer?.auth?.base === base.name && writer.auth.hasChanged ? writer.auth.unchanged : undefined;
  const seen = next ? (next.auth === base.auth ? undefined : next.authUnchanged) : pending;
  if (!seen || revision < seen.revision || (period ? timeMs <= seen.timeMs : revision === seen.revision))
    return undefined;
  if (!next) {
    return `users or roles changed after ${timeText(seen.timeMs)}, and this restore point has the earlier users and roles; the backup has not saved the new ones yet`;
  }
  const times = `between ${timeText(seen.timeMs)} and ${timeText(next.timeMs)}`;
  return `users or roles changed ${times}, and this restore point has the earlier users and roles; the new ones begin at revision ${next.revision}`;
}
