// etcdctl and etcdutl, as far as the cluster commands use them, for hosts in memory.
import { OWN_VERSION } from "@etcd-ts/cli";
import {
  type DefragAnswer,
  JOIN_ARGUMENT,
  type JoinRequest,
  type MemberAnswer,
  type PlanAnswer,
  type ReplacedAnswer,
  type StoppedAnswer,
  TRACE_ARGUMENT,
} from "@etcd-ts/cli/operations";
import { flagsOf, peersIn } from "../../members/etcd-flags.ts";
import { AGENT } from "../../agent/ask.ts";
import type { Result } from "../../hosts/execute.ts";
import { historyAt, type Place } from "./agent.ts";
import type { FakeCluster } from "./cluster.ts";
import { salvage } from "./comparison.ts";
import { type Data, type FakeHost, type History, recordOf } from "./host.ts";
import type { Restorer } from "./restore-steps.ts";

export const SNAPSHOT_REVISION = 50;

export const success = (stdout = ""): Result => ({ code: 0, stdout, stderr: "" });
export const failure = (stderr = ""): Result => ({ code: 1, stdout: "", stderr });
export const answer = <T>(value: T): Result => success(JSON.stringify(value));

export function flagIn(args: readonly string[], name: string): string {
  const flags = args.filter((word) => word.startsWith("--") || args[args.indexOf(word) - 1] === `--${name}`);
  return new Map(flagsOf(flags)).get(name) ?? "";
}

function memberKeys({ memberKeys: keys }: FakeCluster): Result {
  const encoded = (plain: string): string => Buffer.from(plain).toString("base64");
  const value = encoded('{"conn_url":""}');
  return answer({ kvs: [...keys.keys()].map((key) => ({ key: encoded(key), value })) });
}

export function doctor(place: Place, restored: string): Result {
  const history = historyAt(place);
  const isWhole = history && place.cluster.running(history).length === history.members.length;
  const verdict = history?.restored === restored ? "restored" : "not restored";
  return answer({ restoreVerdict: isWhole ? verdict : "not known yet", findings: [], members: [] });
}

export function runEtcdctl(caller: Omit<Place, "endpoints">, args: readonly string[]): Result {
  const { cluster } = caller;
  const [command, verb = "", request = ""] = args.filter((word) => !word.startsWith("--"));
  const place = { ...caller, endpoints: flagIn(args, "endpoints").split(",") };
  if (command === "doctor") return cluster.doctor(place, flagIn(args, "restored"));
  if (command === "snapshot") return cluster.saveSnapshot(place);
  if (command !== AGENT) throw new Error(`etcdctl has no command ${command}`);
  try {
    return answer({ answer: Reflect.get(cluster.verbs, verb)(place, JSON.parse(request)) });
  } catch (error) {
    return answer({ error: (error as Error).message });
  }
}

function memberIn(host: FakeHost, dataDir: string): MemberAnswer {
  const data = host.disks.get(dataDir);
  const members = (data?.history.members ?? []).map(({ peerUrls, clientUrls, ...rest }) => ({
    ...rest,
    peerURLs: peerUrls,
    clientURLs: clientUrls,
  }));
  // A member that is down has not heard of its removal.
  const member =
    data && (members.find(({ id }) => id === data.memberId) ?? { id: data.memberId, name: host.address, peerURLs: [] });
  return { isRunning: host.process?.dataDir === dataDir, member, revision: data?.revision, members };
}

/** The real one refuses a running member. This one goes ahead, so that a test sees the attempt. */
function replace(cluster: FakeCluster, host: FakeHost, dataDir: string, data: Data): Result {
  const old = host.disks.get(dataDir);
  const keptDir = old && `${dataDir}/member.replaced-${host.disks.size}`;
  if (old && keptDir) host.disks.set(keptDir, old);
  host.disks.set(dataDir, data);
  cluster.happen(`write ${host.address}`);
  return answer<ReplacedAnswer>({ keptDir });
}

function plan(cluster: FakeCluster, old: Data | undefined, args: readonly string[]): PlanAnswer {
  const voters = old?.history.members.filter(({ isLearner }) => !isLearner) ?? [];
  const peers = flagIn(args, "initial-cluster") || voters.map(({ name, peerUrls }) => `${name}=${peerUrls}`).join();
  const bump = flagIn(args, "bump-revision") || "1000";
  const restored = `r${++cluster.plans}`;
  const flags = ["--initial-cluster", peers, "--initial-cluster-token", restored, "--bump-revision", bump];
  const members = peersIn(peers).map(({ name }) => name);
  return {
    anyMachine: { members: members.sort(), flags, restored, dropsShortLeases: true },
    snapshotData: { revision: SNAPSHOT_REVISION },
    oldData: old && { revision: old.revision },
  };
}

const historyOf = ({ hosts }: FakeCluster, id: string): History | undefined =>
  [...hosts.values()].flatMap(({ disks }) => [...disks.values()]).find(({ history }) => history.id === id)?.history;

export const restorerOf = (cluster: FakeCluster): Restorer => ({
  plan: (host, args) => plan(cluster, host.disks.get(flagIn(args, "data-dir")), args),

  state(host, args) {
    const dataDir = flagIn(args, "data-dir");
    const old = host.disks.get(dataDir);
    const done = old?.hasServed ? "served" : "restored";
    const state = old?.history.id === flagIn(args, "initial-cluster-token") ? done : old ? "old" : "none";
    return { name: host.flags["name"] ?? "", dataDir, state, memberId: old?.memberId };
  },

  exchange(host, args, origin) {
    const restored = flagIn(args, "initial-cluster-token");
    const members = peersIn(flagIn(args, "initial-cluster")).map(({ name }) => recordOf(name, `${name}-${restored}`));
    const history = historyOf(cluster, restored) ?? { id: restored, restored, members, alarms: [] };
    const revision = SNAPSHOT_REVISION + Number(flagIn(args, "bump-revision"));
    const memberId = `${host.flags["name"]}-${restored}`;
    return replace(cluster, host, flagIn(args, "data-dir"), { history, memberId, revision, origin, hasServed: false });
  },
});

export function runEtcdutl(cluster: FakeCluster, host: FakeHost, args: readonly string[]): Result {
  const dataDir = flagIn(args, "data-dir");
  const [command, second = ""] = args.filter((word) => !word.startsWith("--"));
  if (second === "stopped")
    return answer<StoppedAnswer>({ isStopped: host.process?.dataDir !== dataDir, release: OWN_VERSION });
  if (second === "member") return answer(memberIn(host, dataDir));
  if (second === "encryption") {
    const lacksKey = host.files.get(flagIn(args, "encryption-config")) === "lacks a key";
    const group = { key: "aescbc:v1:old", state: "missing key", secrets: 1, otherObjects: 0, unreadable: ["/s"] };
    return answer({ groups: lacksKey ? [group] : host.encryption });
  }
  if (command === TRACE_ARGUMENT) return success(host.disks.has(second) ? host.address : "");
  if (args.includes("--help")) return success();
  if (command === "salvage") return answer(salvage(host, flagIn(args, "output"), flagIn(args, "database")));
  if (command === "get") return memberKeys(cluster);
  if (command === "migrate") return answer({ isChanged: true });
  if (command === "defrag") {
    cluster.happen(`defragment ${host.address}`);
    return answer<DefragAnswer>({ beforeBytes: 2000, afterBytes: 1000 });
  }
  if (command !== JOIN_ARGUMENT) throw new Error(`etcdutl has no command ${command}`);

  const request: JoinRequest = JSON.parse(second);
  const history = historyOf(cluster, request.clusterId) as History;
  const revision = cluster.leaderOf(history)?.data?.revision;
  host.built = undefined;
  return replace(cluster, host, request.dataDir, { history, memberId: request.memberId, revision, hasServed: false });
}
