// `inspect` and `salvage`, for hosts in memory.
import type { ComparedCluster, ComparedCopy, ComparisonAnswer, SalvageAnswer } from "@etcd-ts/cli/operations";
import type { FakeCluster } from "./cluster.ts";
import type { Data, FakeHost } from "./host.ts";

/** The real one finds damage only in a stopped member. */
function problemOf({ data, process }: FakeHost): ComparedCopy["problem"] {
  if (data?.defect === "damaged" && !process) return "damaged";
  return data?.history.members.some(({ id, isLearner }) => isLearner && id === data.memberId) ? "learner" : undefined;
}

/** @param traces one line with the address of each host */
export function compare(cluster: FakeCluster, traces: string): ComparisonAnswer {
  const all = traces.split("\n").map((address, at) => {
    const host = cluster.host(address);
    return { at, data: host.data as Data, problem: problemOf(host), sizeBytes: 1000 };
  });
  const clusters = [...Map.groupBy(all, ({ data }) => data.history)].map(
    ([{ id, members }, copies]): ComparedCluster => {
      const [source] = copies.toSorted((a, b) => (b.data.revision ?? 0) - (a.data.revision ?? 0));
      const intact = copies.filter(({ problem }) => problem === undefined);
      return {
        id,
        source: source?.at ?? 0,
        base: source?.problem === "damaged" && intact[0] ? { copy: intact[0].at, database: "/db" } : undefined,
        hasKeys: source?.data.revision !== 1,
        members: members.map(({ peerUrls, clientUrls, ...rest }) => ({
          ...rest,
          peerURLs: peerUrls,
          clientURLs: clientUrls,
        })),
        copies: copies.map(({ at, problem, sizeBytes, data }) => ({
          at,
          problem,
          sizeBytes,
          isUnproven: data.isUnproven === true,
          lastTerm: data.hasServed ? 2 : 1,
          lastIndex: data.revision ?? 0,
          ...data.logEnd,
          alarms: data.history.alarms,
          isAuthEnabled: cluster.needsLogin,
        })),
      };
    },
  );
  return { clusters };
}

/** The snapshot names where it is from. */
export function salvage({ address, data, files }: FakeHost, output: string, database: string): SalvageAnswer {
  const { revision = 0, defect } = data as Data;
  files.set(output, `revision ${revision} of ${address}${database && `, with ${files.get(database)}`}`);
  return {
    verdict: defect === undefined ? "complete" : "doubtful",
    isOnlyUncommitted: defect === "killed",
    loss: "2 keys may be wrong.",
    doubts: [],
    revision,
    v2Keys: Number(defect === "v2"),
  };
}
