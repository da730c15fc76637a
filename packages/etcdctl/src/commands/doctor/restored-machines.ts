// Turns the members and endpoints that `doctor --restored` has examined into machines, each with one state.
import { hexId } from "@etcd-ts/cli";
import { hasFirstMembers } from "./checks/restored.ts";
import { type Judged, judgeMembers } from "./checks/restored-data.ts";
import { type Examination, isUnlisted, type MemberMeasurements } from "./measurements.ts";
import { hostOf } from "../../members/member-urls.ts";

export interface Machine {
  readonly name: string;
  /** `awaited`: it has not joined. A starting etcd looks the same as one that waits for its old peers. */
  readonly state: Judged["state"] | "awaited";
  readonly reason: string;
}

const isUnjoined = ({ endpoint, isLearner }: MemberMeasurements): boolean => endpoint === undefined && !isLearner;

const lacksQuorum = ({ outage }: MemberMeasurements): boolean =>
  outage?.silence === "not serving" || outage?.step === "no leader";

/** A member gets its client URLs when it joins, so until then, its endpoint belongs to no member. */
const isSilentEndpoint = (member: MemberMeasurements): boolean =>
  member.id === undefined && (lacksQuorum(member) || ["tcp", "time-out"].includes(member.outage?.step ?? ""));

/** Returns the entries that are only a second name of a machine which has not joined. */
function secondNames(members: readonly MemberMeasurements[]): Set<MemberMeasurements> {
  const endpoints = new Set(members.filter(({ id }) => id === undefined));
  const second = new Set<MemberMeasurements>();
  let unmatched = 0;
  for (const member of members.filter(isUnjoined)) {
    const own = [...endpoints].find(({ endpoint }) => member.peerUrls.map(hostOf).includes(hostOf(endpoint ?? "")));
    if (own) {
      endpoints.delete(own);
      // Silence adds nothing to what the member list says, but an answer or a TLS error does.
      second.add(isSilentEndpoint(own) ? own : member);
    } else unmatched++;
  }

  // Peers may use other addresses than clients. If such an endpoint is another machine, a later check shows it.
  const silent = [...endpoints].filter(isSilentEndpoint);
  return silent.length <= unmatched ? new Set([...second, ...silent]) : second;
}

export function machinesOf(examination: Examination): readonly Machine[] {
  const { members } = examination;
  const second = secondNames(members);
  return judgeMembers(examination)
    .filter(({ member }) => !second.has(member))
    .map(({ member, state, reason }): Machine => {
      const { name, id = 0n, peerUrls } = member;
      if (isUnjoined(member))
        return { name: name === hexId(id) ? peerUrls.join() : name, state: "awaited", reason: "it has not joined yet" };
      const mayBeStarting = isUnlisted(members) ? isSilentEndpoint(member) : id !== 0n && lacksQuorum(member);
      if (state !== "unknown" || !mayBeStarting) return { name, state, reason };
      return { name, state: "awaited", reason: member.outage?.step === "no leader" ? "it has no leader" : reason };
    });
}

/** Returns whether the voters are others than those of the restore, as after a forgotten --force-new-cluster. */
export const hasOtherVoters = ({ members }: Examination): boolean =>
  !hasFirstMembers(members.filter(({ isLearner }) => !isLearner));
