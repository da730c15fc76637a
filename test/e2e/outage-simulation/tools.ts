/** What the tools on a host, and etcd's API, answer in the simulation. */
import { JOIN_ARGUMENT, type JoinRequest, type SalvageAnswer, TRACE_ARGUMENT } from "@etcd-ts/cli/operations";
import type { Request } from "../../../packages/etcdctl/src/agent/ask.ts";
import { type MemberView, recordOf, type View } from "../../../packages/etcdctl/src/agent/view.ts";
import { COPY } from "../../../packages/etcdctl/src/commands/cluster/job/snapshot-copy.ts";
import type { Result } from "../../../packages/etcdctl/src/hosts/execute.ts";
import type { Survey } from "../../../packages/etcdctl/src/maintenance/survey.ts";
import { peersIn } from "../../../packages/etcdctl/src/members/etcd-flags.ts";
import { pairsOf } from "../../../packages/etcdctl/src/members/hashes.ts";
import { checkReplacement } from "../../../packages/etcdctl/src/members/replacement.ts";
import { toleratesDownVoters } from "../../../packages/etcdctl/src/members/versions.ts";
import { type Handlers, NO_ANSWER, type Place, VERBS } from "../../../packages/etcdctl/src/testing/hosts/agent.ts";
import type { Restorer } from "../../../packages/etcdctl/src/testing/hosts/restore-steps.ts";
import { answer, failure, flagIn, success } from "../../../packages/etcdctl/src/testing/hosts/tools.ts";
import { ConfChangeType } from "../../../packages/server/src/pb/raftpb.ts";
import type { Member } from "../../../packages/server/src/storage/index.ts";
import {
  additions,
  confChange,
  type Database,
  type Disk,
  type Etcd,
  hostOfMember,
  lastIndexOf,
  lastTermOf,
  memberAt,
  replayed,
  writeOf,
} from "./member.ts";
import { memberAnswerOf, traceOf } from "./traces.ts";
import type { Server, World } from "./world.ts";

const hex = (id: bigint): string => id.toString(16);
const nameIn = (url: string): string => /\/\/(.*):/.exec(url)?.[1] ?? "";

function answering(world: World, url: string): Etcd | undefined {
  const etcd = world.servers.get(nameIn(url))?.etcd;
  return etcd?.isReady ? etcd : undefined;
}

/** Returns the etcd that answers at the member's client URL, if that has its IDs. */
function etcdOf(world: World, member: Member, { disk }: Etcd): Etcd | undefined {
  const etcd = answering(world, member.clientUrls[0] ?? "");
  return etcd?.disk.memberId === member.id && etcd.disk.clusterId === disk.clusterId ? etcd : undefined;
}

/** Chooses among the answers as the real verb does. */
function view(world: World, place: Place, { more = [], apart }: Request<"view">): View {
  world.observe();
  const urls = [...new Set([...place.endpoints, ...more])];
  const replies = urls.flatMap((url) => answering(world, url) ?? []);
  if (world.needsLogin && !place.hasLogin && replies.length > 0)
    return { ...NO_ANSWER, isReachable: true, isLoginRefused: true };
  const others = replies.filter(({ disk }) => hex(disk.memberId) !== apart);
  const counted = others.length > 0 ? others : replies;
  const sizeOf = (one: Etcd): number => counted.filter(({ disk }) => disk.clusterId === one.disk.clusterId).length;
  const [reference] = counted
    .filter(({ disk }) => !disk.db.members.some(({ id, isLearner }) => isLearner && id === disk.memberId))
    .sort((a, b) => sizeOf(b) - sizeOf(a) || Number(b.isLeader) - Number(a.isLeader) || b.node.term - a.node.term);
  const failures = urls.filter((url) => !answering(world, url)).map((url) => `${url}: no answer`);
  if (!reference) return { ...NO_ANSWER, failures, isReachable: replies.length > 0 };

  const { members, accused } = reference.disk.db;
  const found = members.flatMap((member) => etcdOf(world, member, reference) ?? []);
  const describe = (member: Member): MemberView => {
    const etcd = etcdOf(world, member, reference);
    if (!etcd)
      return {
        ...recordOf({ ...member, peerUrls: [...member.peerUrls], clientUrls: [...member.clientUrls] }),
        silence: "does not answer",
      };
    const { db, clusterId } = etcd.disk;
    const isUp = (each: Member): boolean => {
      const disk = world.servers.get(hostOfMember(each))?.etcd?.disk;
      return disk?.memberId === each.id && disk.clusterId === clusterId;
    };
    const status = {
      endpoint: member.clientUrls[0] ?? "",
      version: world.host(hostOfMember(member)).version,
      leader: etcd.node.lead === 0n ? undefined : hex(etcd.node.lead),
      revision: db.revision,
      raftTerm: etcd.node.term,
      raftIndex: etcd.node.basicStatus().commit,
      dbSize: 1000,
      isCaughtUp: found.every(({ disk }) => disk.db.index <= db.index),
      isServing: world.serves(etcd),
      peers: db.members.filter(isUp).map(({ id }) => hex(id)),
    };
    return { ...recordOf({ ...member, peerUrls: [...member.peerUrls], clientUrls: [...member.clientUrls] }), status };
  };

  const leader = found.filter(({ isLeader }) => isLeader).sort((a, b) => b.node.term - a.node.term)[0];
  const asked = new Set([...urls, ...members.flatMap(({ clientUrls }) => clientUrls)]);
  const foreignMembers = [...asked].flatMap((endpoint) => {
    const etcd = answering(world, endpoint);
    if (!etcd || etcd.disk.clusterId === reference.disk.clusterId) return [];
    return { endpoint, id: hex(etcd.disk.memberId), isInUse: etcd.node.lead !== 0n && etcd.disk.db.members.length > 1 };
  });
  return {
    members: members.map(describe),
    clusterId: hex(reference.disk.clusterId),
    leader: leader && hex(leader.disk.memberId),
    alarms: accused === undefined ? [] : [{ memberId: hex(accused), alarm: "CORRUPT" }],
    foreignMembers,
    failures,
    isReachable: true,
  };
}

/** Returns the leader that one of the endpoints follows. */
export function leaderAt(world: World, endpoints: readonly string[]): Etcd {
  world.settle();
  for (const { disk, node } of endpoints.flatMap((url) => answering(world, url) ?? [])) {
    const leader = world.leaders.find(
      (each) => each.disk.memberId === node.lead && each.disk.clusterId === disk.clusterId,
    );
    if (leader) return leader;
  }
  throw new Error("etcdserver: no leader");
}

export function changeMembers(world: World, leader: Etcd, ...change: Parameters<typeof confChange>): void {
  const { index } = leader.disk.db;
  leader.node.proposeConfChange(confChange(...change));
  world.work();
  if (leader.disk.db.index === index) throw new Error("etcdserver: request timed out");
}

/** The checks are the real ones. */
function admit(world: World, { endpoints, oldId, name, urls, upTo }: Request<"admit">): string | null {
  const leader = leaderAt(world, endpoints);
  const { members } = leader.disk.db;
  const old = members.find(({ id }) => hex(id) === oldId);
  const isUp = (member: Member): boolean => member !== old && etcdOf(world, member, leader) !== undefined;
  const survey = {
    members,
    voters: members.filter((member) => !member.isLearner && isUp(member)).map((member) => ({ member })),
    silent: members.filter((member) => !isUp(member)).map((member) => ({ member, problem: "does not answer" })),
  };
  const replacement = { old: old as Survey["members"][number] | undefined, name, urls, isLearner: true };
  checkReplacement(survey as unknown as Survey, replacement, !toleratesDownVoters(world.host(name).version));
  if (upTo === "checks") return null;

  if (old) changeMembers(world, leader, ConfChangeType.ConfChangeRemoveNode, old.id, "");
  if (upTo === "removal") return null;
  const id = world.newId();
  changeMembers(world, leaderAt(world, endpoints), ConfChangeType.ConfChangeAddLearnerNode, id, name);
  world.happen(`admit ${name}`);
  return hex(id);
}

const hashOf = (db: Database | undefined): string => JSON.stringify([Boolean(db?.isCorrupt), db?.rows]);

export const verbsOf = (world: World): Handlers => ({
  ...VERBS,
  view: (place, request) => view(world, place, request),
  admit: (_, request) => admit(world, request),

  clientUrls: (_, { urls }) =>
    urls
      .flatMap((url) => world.servers.get(nameIn(url))?.etcd?.disk.db.members ?? [])
      .flatMap(({ clientUrls }) => clientUrls),

  differentHashes: (_, { members }) =>
    pairsOf(members.map(({ id, endpoint }) => ({ id, hash: hashOf(answering(world, endpoint)?.disk.db) })))
      .filter(([a, b]) => a.hash !== b.hash)
      .map((pair) => pair.map(({ id }) => id)),

  moveLeader(_, { endpoints, to }) {
    leaderAt(world, endpoints).node.transferLeadership(BigInt(`0x${to}`));
    world.work();
    return null;
  },

  raftPosition(_, { endpoints }) {
    leaderAt(world, endpoints);
    const { memberId, db } = (answering(world, endpoints[0] ?? "") as Etcd).disk;
    const members = db.members.map((each) =>
      recordOf({ ...each, peerUrls: [...each.peerUrls], clientUrls: [...each.clientUrls] }),
    );
    return { memberId: hex(memberId), index: db.index, term: db.term, members };
  },

  promote(_, { endpoints, id }) {
    changeMembers(world, leaderAt(world, endpoints), ConfChangeType.ConfChangeAddNode, BigInt(`0x${id}`), "");
    world.happen("promote");
    return true;
  },
});

function fileOf(world: World, db: Database): string {
  const content = `snapshot ${world.snapshots.size}`;
  world.snapshots.set(content, db);
  return content;
}

export function snapshotAnswer(world: World, { endpoints }: Place): Result {
  const etcd = answering(world, endpoints[0] ?? "");
  return etcd ? success(fileOf(world, etcd.disk.db)) : failure("no answer");
}

export function doctorAnswer(world: World, place: Place, restored: string): Result {
  const { clusterId, members } = view(world, place, {});
  const isWhole = members.length > 0 && members.every(({ status }) => status?.leader !== undefined);
  const verdict = restored.startsWith(`${clusterId}:`) ? "restored" : "not restored";
  return answer({ restoreVerdict: isWhole ? verdict : "not known yet", findings: [], members: [] });
}

/** Returns what etcd's own restore writes, and ours. */
export function restoredDisk(
  snapshot: Database,
  members: readonly Member[],
  ids: Pick<Disk, "clusterId" | "memberId">,
): Disk {
  const index = members.length;
  const db = { ...snapshot, index, term: 1, members, removed: [], accused: undefined };
  const position = { term: 1, vote: 0n, commit: index, snapshot: { index, term: 1 } };
  return { ...ids, ...position, entries: additions(members), isFromEmpty: false, db, isDamaged: false };
}

function replace(world: World, server: Server, disk: Disk): Result {
  if (server.etcd) return failure("Error: the data directory is in use");
  const keptDir = server.disk && `kept-${server.kept.push(server.disk)}`;
  server.disk = disk;
  world.happen(`write ${server.host.address}`);
  return answer({ keptDir });
}

/** A damaged database has lost all rows, unless the WAL has them too, or continues another database. */
function salvage(world: World, { host, disk }: Server, args: readonly string[]): Result {
  if (!disk) return failure("Error: no database");
  const whole = replayed(disk, lastIndexOf(disk));
  const isWhole = !disk.isDamaged || disk.isFromEmpty || flagIn(args, "database") !== "";
  const logged = disk.entries.map(writeOf);
  const rows = whole.rows.filter(({ write }) => isWhole || logged.includes(write));
  host.files.set(COPY, fileOf(world, { ...whole, rows }));
  const verdict = isWhole ? "complete" : "doubtful";
  return answer<SalvageAnswer>({
    verdict,
    isOnlyUncommitted: false,
    loss: "Keys are lost.",
    doubts: [],
    revision: whole.revision,
    v2Keys: 0,
  });
}

/** The members of a plan get the IDs after that of its cluster. */
export const restorerOf = (world: World): Restorer => ({
  plan(host, args) {
    const snapshot = world.snapshots.get(host.files.get(COPY) ?? "") as Database;
    const peers =
      flagIn(args, "initial-cluster") || snapshot.members.map(({ name, peerUrls }) => `${name}=${peerUrls}`).join();
    const token = hex(world.newId() * 16n);
    const bump = flagIn(args, "bump-revision") || "1000000";
    const flags = ["--initial-cluster", peers, "--initial-cluster-token", token, "--bump-revision", bump];
    const members = peersIn(peers).map(({ name }) => name);
    const anyMachine = { members, flags, restored: `${token}:1`, dropsShortLeases: true };
    return { anyMachine, snapshotData: { revision: snapshot.revision } };
  },

  state({ address }, args) {
    const { disk } = world.server(address);
    const isRestored = disk && hex(disk.clusterId) === flagIn(args, "initial-cluster-token");
    const state = !disk ? "none" : !isRestored ? "old" : lastTermOf(disk) > 1 ? "served" : "restored";
    return { name: address, dataDir: "", state, memberId: disk && hex(disk.memberId) };
  },

  exchange({ address }, args, content) {
    const snapshot = world.snapshots.get(content) as Database;
    const names = peersIn(flagIn(args, "initial-cluster")).map(({ name }) => name);
    const clusterId = BigInt(`0x${flagIn(args, "initial-cluster-token")}`);
    const members = names.map((name, i) => ({ ...memberAt(name, clusterId + BigInt(i)), name }));
    const memberId = clusterId + BigInt(names.indexOf(address));
    const revision = snapshot.revision + Number(flagIn(args, "bump-revision"));
    const disk = restoredDisk({ ...snapshot, revision, compacted: revision }, members, { clusterId, memberId });
    return replace(world, world.server(address), disk);
  },
});

function writeJoined(world: World, server: Server, request: JoinRequest): Result {
  const snapshot = world.snapshots.get(server.host.files.get(request.snapshot) ?? "");
  if (!snapshot) return failure("Error: no snapshot");
  const { index, term } = snapshot;
  const ids = { clusterId: BigInt(`0x${request.clusterId}`), memberId: BigInt(`0x${request.memberId}`) };
  const position = { term, vote: 0n, commit: index, snapshot: { index, term } };
  return replace(world, server, {
    ...ids,
    ...position,
    entries: [],
    isFromEmpty: false,
    db: snapshot,
    isDamaged: false,
  });
}

/** Returns undefined for a command that does not depend on the data. */
export function etcdutl(world: World, server: Server, args: readonly string[]): Result | undefined {
  const [command, second = ""] = args.filter((word) => !word.startsWith("--"));
  const isRunning = server.etcd !== undefined;
  if (second === "member") return answer(memberAnswerOf(server.disk, isRunning));
  if (command === TRACE_ARGUMENT) return success(server.disk ? traceOf(server.disk, isRunning, world.needsLogin) : "");
  if (command === "salvage" && !args.includes("--help")) return salvage(world, server, args);
  return command === JOIN_ARGUMENT ? writeJoined(world, server, JSON.parse(second)) : undefined;
}
