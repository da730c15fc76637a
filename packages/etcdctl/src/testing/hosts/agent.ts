// The verbs of the agent, for hosts in memory.
import type { Answer, Request } from "../../agent/ask.ts";
import type { SettingsSource } from "../../agent/settings.ts";
import type { Verbs } from "../../agent/verbs.ts";
import type { MemberRecord, MemberView, View } from "../../agent/view.ts";
import { ETCD_MANIFEST } from "../../hosts/kubeadm.ts";
import { parseMemberKey } from "../../hosts/patroni.ts";
import type { SettingsAnswer } from "../../hosts/settings.ts";
import type { FakeCluster } from "./cluster.ts";
import { type FakeHost, type History, recordOf } from "./host.ts";
import { pairsOf } from "../../members/hashes.ts";

export interface Place {
  readonly cluster: FakeCluster;
  /** Undefined on the operator's machine. */
  readonly host: FakeHost | undefined;
  readonly endpoints: readonly string[];
  readonly hasLogin: boolean;
}

export const NO_ANSWER: View = {
  members: [],
  clusterId: "",
  leader: undefined,
  alarms: [],
  foreignMembers: [],
  failures: [],
  isReachable: false,
};

const answering = (cluster: FakeCluster, urls: readonly string[]): FakeHost[] =>
  [...cluster.hosts.values()].filter(
    ({ clientUrl = "", login, isSilent, defragmentingLooks }) =>
      urls.includes(clientUrl) && login !== "unreachable" && !isSilent && defragmentingLooks <= 0,
  );

/** Returns the cluster that most of the endpoints belong to. */
export function historyAt({ cluster, endpoints }: Place, apart?: string): History | undefined {
  const all = answering(cluster, endpoints).flatMap(({ data }) => data ?? []);
  const others = all.filter(({ memberId }) => memberId !== apart);
  const groups = Map.groupBy(others.length > 0 ? others : all, ({ history }) => history);
  return [...groups].sort((a, b) => b[1].length - a[1].length)[0]?.[0];
}

function view(place: Place, { more = [], apart, withoutLinksOf }: Request<"view">): View {
  const { cluster } = place;
  const endpoints = [...place.endpoints, ...more];
  const defragmenting = [...cluster.hosts.values()].flatMap((host) =>
    host.defragmentingLooks-- > 0 ? (host.clientUrl ?? []) : [],
  );
  const told = answering(cluster, endpoints);
  const history = historyAt({ ...place, endpoints }, apart);
  if (cluster.needsLogin && !place.hasLogin && history)
    return { ...NO_ANSWER, isReachable: true, isLoginRefused: true };
  const running = history ? cluster.running(history) : [];
  const leader = history && cluster.leaderOf(history);

  const describe = (member: MemberRecord): MemberView => {
    const [host] = answering(cluster, member.clientUrls).filter(
      (each) => running.includes(each) && each.data?.memberId === member.id,
    );
    if (!host) return { ...member, silence: member.name === "" ? "has never started" : "does not answer" };
    const peers = running.filter((other) => cluster.areLinked(host, other));
    const status = {
      endpoint: host.clientUrl ?? "",
      version: host.process?.version ?? "",
      leader: leader && peers.includes(leader) ? history?.leader : undefined,
      revision: host.data?.revision ?? 0,
      raftTerm: 2,
      raftIndex: host.data?.revision ?? 0,
      dbSize: 1000,
      isCaughtUp: !host.isLagging,
      isServing: leader !== undefined && peers.includes(leader) && !host.isLagging && host.failingReads-- <= 0,
      peers: peers
        .map(({ data }) => data?.memberId ?? "")
        .filter((id) => ![id, member.id].includes(withoutLinksOf ?? "none")),
    };
    return { ...member, status };
  };
  return {
    members: history?.members.map(describe) ?? [],
    clusterId: history?.id ?? "",
    leader: leader?.data?.memberId,
    alarms: history?.alarms ?? [],
    foreignMembers: told.flatMap(({ clientUrl = "", data }) =>
      data && data.history !== history
        ? { endpoint: clientUrl, id: data.memberId, isInUse: data.history.members.length > 1 }
        : [],
    ),
    failures: endpoints
      .filter((url) => !told.some(({ clientUrl }) => clientUrl === url))
      .map((url) => `${url}: no answer`),
    defragmenting,
    isReachable: told.length > 0,
  };
}

function settingsOf(host: FakeHost, source: SettingsSource): SettingsAnswer | null {
  if ("pid" in source) return host.settingsOf(host.process?.flags ?? {}, "the process");
  if ("unit" in source) {
    const { name } = source.unit;
    const flags = name === "etcd" ? host.flags : JSON.parse(host.unit(name)["Flags"] ?? "{}");
    return { ...host.settingsOf(flags, `the unit ${name}`), isEtcd: true, ...(name === "etcd" && host.moreSettings) };
  }
  if (!host.containers || !host.hasManifests) return null;
  if (source.manifest !== ETCD_MANIFEST) return host.settingsOf(host.apiServerFlags, source.manifest);
  const pod = { program: `registry/etcd:${host.version}`, hostPaths: [host.flags["data-dir"] ?? ""] };
  return { ...host.settingsOf(host.flags, source.manifest), ...pod, ...host.moreSettings };
}

function leading(place: Place, { endpoints }: { readonly endpoints: readonly string[] }): History {
  const history = historyAt({ ...place, endpoints });
  if (!history || !place.cluster.leaderOf(history)) throw new Error("etcdserver: no leader");
  return history;
}

export type Handlers = {
  readonly [Verb in keyof Verbs]: (place: Place & { host: FakeHost }, request: Request<Verb>) => Answer<Verb>;
};

export const VERBS: Handlers = {
  view,
  settings: ({ host }, sources) => sources.map((source) => settingsOf(host, source)),
  yaml: ({ host }, { file }) => JSON.parse(host.files.get(file) ?? "null"),
  clientUrls: () => [],
  missingMounts: ({ host }) => host.missingMounts,
  areOwnUrls: ({ host }, { urls }) => urls.map((url) => new URL(url).hostname === host.address),

  differentHashes: ({ cluster }, { members }) =>
    pairsOf(members.map(({ id, endpoint }) => ({ id, hash: answering(cluster, [endpoint])[0]?.data?.hash })))
      .filter(([a, b]) => a.hash !== b.hash)
      .map((pair) => pair.map(({ id }) => id)),

  patroniMembers({ cluster }) {
    const { memberKeys, patroniSearch } = cluster;
    cluster.patroniSearches++;
    if (patroniSearch === "times out") throw new Error("context deadline exceeded");
    if (patroniSearch === "refused") return null;
    return [...memberKeys].map(([key, hasLease]) => ({ ...parseMemberKey(key)!, hasLease }));
  },

  processes({ host: { process, processFacts } }, { dataDir }) {
    const facts = {
      pid: 7,
      ancestors: [],
      cgroup: "/system.slice/etcd.service",
      isContained: false,
      containerIds: [],
      walDir: "",
    };
    const members = process && [
      { ...facts, dataDir: process.dataDir, isHolder: process.dataDir === dataDir, ...processFacts },
    ];
    return { members: members ?? [], apiServers: [] };
  },

  tlsFiles({ host }, { sets }) {
    const load = ({ certFile }: { certFile: string }) => {
      const cert = host.files.get(certFile);
      return cert === undefined ? { problem: `open ${certFile}: no such file or directory` } : { cert, ca: "" };
    };
    return { nowMs: Date.now(), loaded: sets.map(load), unreadable: [] };
  },

  dial: ({ cluster, host }, { urls }) =>
    urls.map((url) => {
      const { hostname, port } = new URL(url);
      const other = cluster.hosts.get(hostname);
      return other?.process &&
        port === "2380" &&
        other.login !== "unreachable" &&
        (host ? cluster.areLinked(host, other) : !cluster.isOutOfReach)
        ? null
        : "connection refused";
    }),

  moveLeader(place, request) {
    leading(place, request).leader = request.to;
    place.cluster.happen(`hand over to ${request.to}`);
    return null;
  },

  admit(place, request) {
    const history = leading(place, request);
    const { name, oldId, urls, upTo } = request;
    if (upTo === "checks") return null;
    history.members = history.members.filter((member) => member.id !== oldId);
    if (upTo === "removal") return null;

    const id = `${name}${place.cluster.events.length}`;
    const learner = { ...recordOf("", id), peerUrls: [urls], clientUrls: [], isLearner: true };
    history.members = [...history.members, learner];
    place.cluster.happen(`admit ${name}`);
    return id;
  },

  raftPosition(place, request) {
    const { leader = "", members } = leading(place, request);
    return { memberId: leader, index: 1, term: 1, members };
  },

  promote(place, request) {
    const history = leading(place, request);
    history.members = history.members.map((each) => (each.id === request.id ? { ...each, isLearner: false } : each));
    place.cluster.happen("promote");
    return true;
  },
};
