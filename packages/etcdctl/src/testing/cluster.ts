// A fake cluster of three members, each with its own database size, for commands that work on all members.
import { OtherClusterError } from "@etcd-ts/client/internal";
import type { ConnectOptions } from "../context.ts";
import { type Answers, header, type Recorded } from "./harness.ts";

/** Nothing listens on these ports, so the metrics cannot be read. */
export const urls = ["http://127.0.0.1:1", "http://127.0.0.1:2", "http://127.0.0.1:3"];
const BEFORE_BYTES = 1_000_000;

/** Returns the responses of a cluster with a NOSPACE alarm. The first member is the leader. */
export function fakeCluster(answers: Answers = {}, afterBytes = 100_000): Answers {
  const sizes = new Map(urls.map((url) => [url, BEFORE_BYTES]));
  return {
    Alarm: () => ({ alarms: [{ memberId: 2n, alarm: 1 }] }),
    MemberList: () => ({
      members: urls.map((url, i) => ({ id: BigInt(i + 1), name: `m${i}`, clientUrls: [url], peerUrls: [] })),
    }),
    Status: (_, { endpoint = "" }) => ({
      header: { ...header(7), memberId: BigInt(urls.indexOf(endpoint) + 1) },
      leader: 1n,
      dbSize: sizes.get(endpoint),
      dbSizeQuota: BEFORE_BYTES,
      raftIndex: 9,
      raftAppliedIndex: 9,
    }),
    Txn: () => ({}),
    Compact: () => ({}),
    Defragment: (_, { endpoint = "" }) => {
      sizes.set(endpoint, afterBytes);
      return {};
    },
    ...answers,
  };
}

/** Refuses a client as the choice of a cluster does if only an empty etcd answers. */
export function emptyEtcdAlone({ cluster, refusesEmpty }: ConnectOptions): void {
  if (cluster === "one" && refusesEmpty) throw new OtherClusterError("the only cluster that answers is empty");
}

/** A compaction up to revision -1 only waits for the running ones. */
export const changes = (calls: readonly Recorded[]) =>
  calls
    .filter(
      ({ method, request }) =>
        (/Compact|Defragment|MoveLeader/.test(method) && request["revision"] !== -1) ||
        (method === "Alarm" && request["action"] !== 0),
    )
    .map(({ method, endpoint }) => [method, ...(endpoint ? [urls.indexOf(endpoint)] : [])].join(" "));
