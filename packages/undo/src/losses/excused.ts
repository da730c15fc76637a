// Finds the missing keys of an accident that `revert` leaves out on purpose. They must not keep its entry listed.
import { mapBounded } from "@etcd-ts/cli";
import type { Lookups } from "@etcd-ts/kubernetes";
import type { Draft, Member } from "./entry.ts";
import { endedLeases, type GrantedTtls } from "./routine.ts";

/** Stops counting objects that were terminating before the accident, and keys whose leases have ended, unless those are all. */
export async function withoutExcused(
  draft: Draft,
  { stateAt, readsAtOnce }: Lookups,
  grantedTtls: GrantedTtls,
): Promise<Draft> {
  const lost = draft.members.filter(({ isEssential, deleted }) => isEssential && deleted.state !== "restored");
  const ended = await endedLeases(
    lost.flatMap(({ deleted }) => deleted.lease || []),
    grantedTtls,
  );
  const excused = new Set<Member>();
  await mapBounded(lost, readsAtOnce, async (member) => {
    const { key, lease, state, object } = member.deleted;
    const before = object?.markedMs === undefined ? undefined : await stateAt(key, member.stateRevision);
    if (before?.object.markedMs !== undefined || (state === "missing" && ended.has(lease))) excused.add(member);
  });
  if (excused.size === 0 || excused.size === draft.members.length) return draft;
  return {
    ...draft,
    members: draft.members.map((each) => (excused.has(each) ? { ...each, isEssential: false } : each)),
  };
}
