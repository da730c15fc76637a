// Groups the deletions of a search into accidents and routine.
import { keyText, terminalText, toBytes } from "@etcd-ts/cli";
import { type DeletedObject, findAccidents, groupBy, type Lookups } from "@etcd-ts/kubernetes";
import type { Draft, Member } from "./entry.ts";
import { routineAmong } from "./routine.ts";
import { runSummary, runsOf } from "./runs.ts";
import { type Deleted, labelOf } from "./scan.ts";

export interface Groups {
  readonly drafts: readonly Draft[];
  /** The members of the drafts. */
  readonly listed: ReadonlySet<Deleted>;
  readonly routine: readonly Deleted[];
}

/** Also marks the deletions that turn out to be routine. */
export async function groupDeletions(
  all: readonly Deleted[],
  lookups: Lookups,
  grantedTtls: Parameters<typeof routineAmong>[2],
): Promise<Groups> {
  const { undated } = lookups;
  const doubtful = all.filter(({ isRoutine }) => !isRoutine);
  const keys = doubtful.filter(({ object }) => !object);
  for (const each of await routineAmong(keys, undated, grantedTtls)) each.isRoutine = true;

  const accidents = await findAccidents(
    doubtful.filter((each): each is Deleted & DeletedObject => each.object !== undefined),
    lookups,
  );
  const drafts = withWholeRevisions(all, undated, [
    ...accidents.map(({ start, summary, members, ...rest }) => ({
      ...rest,
      revision: start,
      summary: terminalText(summary),
      isRoutine: false,
      members: members.map((each) => ({ ...each, stateRevision: each.start - 1 })),
    })),
    ...draftsOf(
      keys.filter(({ isRoutine }) => !isRoutine),
      undated,
      false,
    ),
  ]).filter(({ members }) => members.length > 0);

  const listed = new Set(drafts.flatMap(({ members }) => members.map(({ deleted }) => deleted)));
  const routine = all.filter((each) => !listed.has(each) && Number.isFinite(each.revision));
  return { drafts, listed, routine };
}

export function draftsOf(deletions: readonly Deleted[], undated: number, isRoutine: boolean): Draft[] {
  const after = groupBy(
    deletions.filter(({ revision }) => revision >= undated),
    ({ key }) => labelOf(key),
  );
  const runs = [...runsOf(deletions.filter(({ revision }) => revision < undated)), ...after.values()];
  return runs.map((run) => draftOf(run, isRoutine));
}

function draftOf(run: readonly Deleted[], isRoutine: boolean): Draft {
  const [{ revision, key }] = run as [Deleted];
  const summary = runSummary(
    run.map(({ key }) => key),
    (key) => keyText(toBytes(key)),
  );
  // A key with a lease may have expired by now, so it counts only among its like.
  const hasLasting = run.some(({ lease }) => lease === 0n);
  const members = run.map((deleted) => ({
    deleted,
    start: deleted.revision,
    // As few different revisions as possible, because a repository may have to load each.
    stateRevision: Math.max(revision - 1, deleted.modRevision),
    isEssential: !hasLasting || deleted.lease === 0n,
  }));
  return { revision, timeMs: undefined, summary, isRoutine, members, label: labelOf(key) };
}

/** What one request has deleted is one accident, whatever its keys are, as after `etcdctl del --prefix /registry/`. */
function withWholeRevisions(all: readonly Deleted[], undated: number, drafts: readonly Draft[]): Draft[] {
  const listed = new Set(drafts.flatMap(({ members }) => members.map(({ deleted }) => deleted)));
  const unlisted = groupBy(
    all.filter((each) => !listed.has(each) && !each.isRoutine && each.revision < undated),
    ({ revision }) => revision,
  );
  const same = groupBy(drafts, (each) => (each.revision < undated ? each.revision : `${each.label}`));
  return [...same.values()].map((each) => {
    const [{ revision }] = each;
    const added = (unlisted.get(revision) ?? []).map(
      (deleted): Member => ({ deleted, start: revision, stateRevision: revision - 1, isEssential: false }),
    );
    return { ...each[0], members: [...each.flatMap(({ members }) => members), ...added] };
  });
}
