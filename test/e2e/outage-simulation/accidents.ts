/** What happens to the cluster before the operator looks at it. */
import { DATA_DIR } from "../../../packages/etcdctl/src/testing/hosts/host.ts";
import { ConfChangeType } from "../../../packages/server/src/pb/raftpb.ts";
import { changeEntry, confChange, type Disk, EMPTY_DATABASE, hostOfMember, provenIndexOf, replayed } from "./member.ts";
import { changeMembers, restoredDisk } from "./tools.ts";
import type { Server, World } from "./world.ts";

export interface Stage {
  readonly world: World;
  /** Each host's disk, some writes after the cluster was founded. */
  readonly backups: ReadonlyMap<Server, Disk>;
}

/** Returns the hosts that it has hit. */
type Accident = (stage: Stage) => readonly Server[];

const reachable = ({ servers }: World): Server[] => [...servers.values()].filter(({ host }) => host.login === "works");

function one<T>({ random }: World, all: readonly T[]): T[] {
  return all.length === 0 ? [] : [all[random.below(all.length)] as T];
}

/** Returns at least one, if there is any. */
function some<T>(world: World, all: readonly T[]): T[] {
  const chosen = all.filter(() => world.random.below(2) === 0);
  return chosen.length > 0 ? chosen : one(world, all);
}

function kill(world: World, servers: readonly Server[]): readonly Server[] {
  world.kill(...servers.map(({ host }) => host.address));
  return servers;
}

/** An enabled unit starts etcd on whatever it finds. */
function mayStart(world: World, servers: readonly Server[]): readonly Server[] {
  if (world.random.below(2) === 0) for (const { host } of servers) world.launch(host);
  return servers;
}

const follower = (world: World): Server[] =>
  one(
    world,
    reachable(world).filter(({ etcd }) => etcd && !etcd.isLeader),
  );

/** etcd's own tool gives the members their old IDs. */
function restoreAll({ world, backups }: Stage, isChosen: (server: Server) => boolean): readonly Server[] {
  const [{ db } = { db: EMPTY_DATABASE }] = backups.values();
  const members = world.founders.map((member) => ({ ...member, name: hostOfMember(member) }));
  const hit = kill(
    world,
    reachable(world).filter((server) => backups.has(server) && isChosen(server)),
  );
  for (const server of hit) {
    const memberId = members.find(({ name }) => name === server.host.address)?.id ?? 0n;
    server.disk = restoredDisk(db, members, { clusterId: 1n, memberId });
  }
  return hit;
}

/** These leave the data of all members, so a start is the whole cure. */
export const HARMLESS: Readonly<Record<string, Accident>> = {
  kill: ({ world }) => kill(world, some(world, reachable(world))),

  lag({ world }) {
    const lagging = kill(world, follower(world));
    world.settle();
    world.write(1 + world.random.below(6));
    return lagging;
  },

  /** The power fails while a write has reached only some members, which have not stored that it is committed. */
  tail({ world }) {
    const before = new Map(world.live.map((etcd) => [etcd, etcd.disk.db]));
    const missed = world.live.filter(({ isLeader }) => !isLeader && world.random.below(2) === 0);
    world.dropsMessage = ({ to }) => missed.some(({ disk }) => disk.memberId === to);
    world.write(1);
    world.dropsMessage = undefined;
    for (const [{ disk }, db] of before) if (db.index >= disk.snapshot.index) disk.db = db;
    return kill(
      world,
      [...world.servers.values()].filter(({ host, etcd }) => etcd || host.login === "works"),
    );
  },

  purge({ world }) {
    world.write(3);
    for (const etcd of world.live) etcd.purge();
    const isCompacted = world.random.below(2) === 0;
    for (const { disk } of isCompacted ? world.live : []) disk.db = { ...disk.db, compacted: disk.db.revision - 1 };
    return [];
  },
};

/** Each takes the data of one member, and that is seen at once. */
export const LOSSES: Readonly<Record<string, Accident>> = {
  wipe({ world }) {
    const hit = kill(world, one(world, reachable(world)));
    for (const server of hit) server.disk = undefined;
    return hit;
  },

  damage({ world }) {
    const hit = kill(world, one(world, reachable(world)));
    for (const { disk } of hit) if (disk) disk.isDamaged = true;
    return hit;
  },
};

export const OTHERS: Readonly<Record<string, Accident>> = {
  empty({ world }) {
    const hit = kill(world, some(world, reachable(world)));
    for (const server of hit) {
      server.disk = undefined;
      server.host.flags["initial-cluster-state"] = world.random.below(3) === 0 ? "existing" : "new";
    }
    return mayStart(world, hit);
  },

  unmount({ world }) {
    const hit = kill(
      world,
      some(
        world,
        reachable(world).filter(({ disk, unmounted }) => disk && !unmounted),
      ),
    );
    for (const server of hit) {
      Object.assign(server, { unmounted: server.disk, disk: undefined });
      server.host.missingMounts = [{ mountPoint: DATA_DIR, declaredIn: "/etc/fstab", writtenDir: undefined }];
    }
    return mayStart(world, hit);
  },

  rollback({ world, backups }) {
    const hit = kill(
      world,
      some(
        world,
        reachable(world).filter((server) => backups.has(server)),
      ),
    );
    for (const server of hit) server.disk = { ...(backups.get(server) as Disk) };
    return mayStart(world, hit);
  },

  remove({ world }) {
    const [leader] = world.leaders;
    const voters =
      leader?.disk.db.members.filter(({ id, isLearner }) => !isLearner && id !== leader.disk.memberId) ?? [];
    const hit = one(world, voters);
    for (const { id } of hit) if (leader) changeMembers(world, leader, ConfChangeType.ConfChangeRemoveNode, id, "");
    return hit.map((member) => world.server(hostOfMember(member)));
  },

  learner({ world }) {
    const [leader] = world.leaders;
    if (!leader || world.servers.has("l")) return [];
    changeMembers(world, leader, ConfChangeType.ConfChangeAddLearnerNode, world.newId(), "l");
    const server = world.server("l");
    server.host.version = world.host("a").version;
    world.launch(server.host);
    return [server];
  },

  restore(stage) {
    const { world, backups } = stage;
    const chosen = some(
      world,
      reachable(world).filter((server) => backups.has(server)),
    );
    const hit = restoreAll(stage, (server) => chosen.includes(server));
    for (const { host } of world.random.below(4) === 0 ? [] : hit) world.launch(host);
    return hit;
  },

  /** etcd drops what it does not know to be committed, and removes all other members. */
  force({ world }) {
    const isVoter = ({ disk }: Server) =>
      !disk?.isDamaged && disk?.db.members.some(({ id, isLearner }) => id === disk.memberId && !isLearner);
    const hit = some(world, reachable(world).filter(isVoter));
    for (const { host } of hit) world.stop(host);
    for (const disk of hit.flatMap((server) => server.disk ?? [])) {
      const commit = provenIndexOf(disk);
      const others = replayed(disk, commit).members.filter(({ id }) => id !== disk.memberId);
      const removals = others.map(({ id }, i) =>
        changeEntry(confChange(ConfChangeType.ConfChangeRemoveNode, id, ""), disk.term, commit + i + 1),
      );
      disk.entries = [...disk.entries.filter(({ index }) => index <= commit), ...removals];
      disk.commit = commit + removals.length;
    }
    for (const { host } of hit) world.launch(host);
    return hit;
  },

  corrupt({ world }) {
    const hit = world.live.every(({ disk }) => !disk.db.isCorrupt)
      ? follower(world).filter(({ etcd }) => etcd?.node.lead)
      : [];
    for (const disk of hit.flatMap((server) => server.disk ?? [])) {
      disk.db = { ...disk.db, isCorrupt: true };
      world.leaders[0]?.propose({ type: "alarm", id: String(disk.memberId) });
      world.work();
    }
    return hit;
  },

  auth({ world }) {
    world.needsLogin = true;
    return [];
  },

  unreachable({ world }) {
    const hit = kill(world, some(world, reachable(world)));
    for (const { host } of hit) host.login = "unreachable";
    return hit;
  },

  return({ world }) {
    const hit = one(
      world,
      [...world.servers.values()].filter(({ host }) => host.login !== "works"),
    );
    for (const { host } of hit) host.login = "works";
    if (world.random.below(2) === 0) for (const { host } of hit) world.reboot(host.address);
    return hit;
  },
};

/** Faults of the network and of the disks, and chains of accidents that a random choice seldom makes. */
export const HARDER: Readonly<Record<string, Accident>> = {
  partition({ world }) {
    const hit = one(world, reachable(world));
    for (const { host } of hit)
      for (const other of world.hosts.keys()) if (other !== host.address) host.cutFrom.add(other);
    return hit;
  },

  /** Its etcd goes on. */
  "refuse SSH"({ world }) {
    const hit = some(
      world,
      reachable(world).filter(({ etcd }) => etcd),
    );
    for (const { host } of hit) host.login = "denied";
    return hit;
  },

  stall({ world }) {
    const hit = some(
      world,
      reachable(world).filter(({ etcd }) => etcd),
    );
    for (const server of hit) server.isStalled = true;
    return hit;
  },

  unreadable({ world }) {
    const hit = kill(world, one(world, reachable(world)));
    for (const { host } of hit) host.failing = /__trace/;
    return hit;
  },

  /** A member lags, the power fails, and another one comes back on an empty disk. */
  "lag and empty disk"(stage) {
    const { world } = stage;
    const lagging = HARMLESS["lag"]?.(stage) ?? [];
    const hit = one(
      world,
      kill(world, reachable(world)).filter((server) => !lagging.includes(server)),
    );
    for (const server of hit) server.disk = undefined;
    for (const { host } of hit) world.launch(host);
    return hit;
  },

  /** A member has had several leaders, and is down while the others are restored and take writes. One may then fail, and the operator may have no login there. */
  "restore without one"(stage) {
    const { world } = stage;
    for (let elections = world.random.below(3); elections > 0; elections--) {
      for (const { host } of kill(world, reachable(world))) world.launch(host);
      world.settle();
    }
    if (world.random.below(2) === 0) HARMLESS["purge"]?.(stage);
    const [old] = one(world, kill(world, reachable(world)));
    const restored = restoreAll(stage, (server) => server !== old);
    for (const { host } of restored) world.launch(host);
    world.settle();
    world.write(1 + world.random.below(12));
    if (world.random.below(2) === 0) HARMLESS["purge"]?.(stage);
    for (const { host } of kill(world, world.random.below(2) === 0 ? one(world, restored) : []))
      host.login = "unreachable";
    if (world.random.below(2) === 0) for (const { host, etcd } of restored) if (etcd) host.login = "denied";
    return old ? [old] : [];
  },
};
