// States of a cluster for the tests of `etcdctl cluster`. Each member's ID is its name.
import type { MemberStatus, MemberView, View } from "../agent/view.ts";

type Change = "down" | (Partial<MemberStatus> & { readonly isLearner?: boolean });

/** The first member leads, and all that answer are connected. */
export function viewOf(names: string, changes: Readonly<Record<string, Change>> = {}, more: Partial<View> = {}): View {
  const peers = [...names].filter((name) => changes[name] !== "down");
  const members = [...names].map((name): MemberView => {
    const change = changes[name] ?? {};
    const record = { id: name, name, peerUrls: [`http://${name}:2380`], clientUrls: [], isLearner: false };
    if (change === "down") return { ...record, silence: "does not answer" };
    const status = {
      endpoint: name,
      version: "3.5.30",
      leader: names[0],
      revision: 100,
      raftTerm: 2,
      raftIndex: 1,
      dbSize: 1,
      isCaughtUp: true,
      isServing: true,
      peers,
    };
    return { ...record, isLearner: change.isLearner ?? false, status: { ...status, ...change } };
  });
  return {
    members,
    clusterId: "1",
    leader: names[0],
    alarms: [],
    foreignMembers: [],
    failures: [],
    isReachable: true,
    ...more,
  };
}
