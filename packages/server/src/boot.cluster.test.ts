// @module-tag slow
/** Clusters of several members in this process, connected over their peer ports. */
import fs from "node:fs";
import { createServer, type Server as HttpServer } from "node:http";
import type { AddressInfo } from "node:net";
import os from "node:os";
import path from "node:path";
import {
  AlarmAction,
  AlarmType,
  CompactionRequest,
  DowngradeAction,
  HashKVRequest,
  MemberListRequest,
  PutRequest,
  RangeRequest,
  RangeResponse,
  TxnRequest,
} from "@etcd-ts/client/wire";
import { afterEach, describe, expect, it } from "vitest";
import { type RunningMember, startMember } from "./boot.ts";
import type { Config } from "./config/index.ts";
import { configFromArguments } from "./config/testing/from-arguments.ts";
import { decodeAnswer, type Server } from "./etcdserver/index.ts";
import { hexId, utf8Bytes, utf8Text } from "./lib/bytes.ts";
import { systemClock } from "./lib/clock.ts";
import { silentLogger } from "./lib/log.ts";
import { systemRandom } from "./lib/random.ts";
import { Request } from "./pb/etcdserverpb.ts";
import { ConfChange, ConfChangeType, EntryType, Message, MessageType } from "./pb/raftpb.ts";
import { rewriteValue } from "./storage/testing/small-members.ts";

const cleanUps: (() => Promise<void> | void)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});

interface Place {
  readonly name: string;
  readonly dataDir: string;
  readonly url: string;
  readonly port: HttpServer;
  member: RunningMember | undefined;
}

/** Opens a peer port for each member; it forwards requests to whichever member runs behind it. */
async function places(names: readonly string[]): Promise<Place[]> {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "cluster-test-"));
  cleanUps.push(() => fs.rmSync(folder, { recursive: true, force: true }));
  return Promise.all(
    names.map(async (name) => {
      const port = createServer((request, response) => {
        if (place.member) place.member.peerHandler(request, response);
        else response.destroy();
      });
      await new Promise<void>((resolve) => port.listen(0, "127.0.0.1", resolve));
      cleanUps.push(async () => {
        await place.member?.stop();
        port.closeAllConnections();
        await new Promise((resolve) => port.close(resolve));
      });
      const url = `http://127.0.0.1:${(port.address() as AddressInfo).port}`;
      const place: Place = { name, dataDir: path.join(folder, name), url, port, member: undefined };
      return place;
    }),
  );
}

async function start(
  place: Place,
  all: readonly Place[],
  changes: Partial<Config> = {},
  logger = silentLogger,
): Promise<RunningMember> {
  place.member = await startMember(
    {
      ...configFromArguments(["--data-dir", place.dataDir]),
      name: place.name,
      initialCluster: new Map(all.map(({ name, url }) => [name, [url]])),
      advertisePeerUrls: [place.url],
      tickMs: 50,
      snapshotCount: 50,
      snapshotCatchupEntries: 10,
      ...changes,
    },
    {
      clock: systemClock,
      random: systemRandom,
      logger,
      onFatal: (error) => {
        throw error;
      },
      backendCommits: "inline",
    },
  );
  await place.member.server.ready;
  return place.member;
}

async function stop(place: Place): Promise<void> {
  const { member } = place;
  place.member = undefined;
  place.port.closeAllConnections();
  await member?.stop();
}

it("a member that missed more entries than the log retains catches up from a snapshot", async () => {
  const all = await places(["a", "b", "c"]);
  const [a, , c] = all as [Place, Place, Place];
  await Promise.all(all.map((place) => start(place, all)));
  const put = (key: string, value: string) =>
    (a.member as RunningMember).server.keys.put(
      PutRequest.create({ key: utf8Bytes(key), value: utf8Bytes(value) }),
      {},
    );
  await put("before", "1");
  await stop(c);
  for (let i = 0; i < 200; i++) await put(`k${i}`, `${i}`);
  const { server } = await start(c, all);

  // A linearizable read returns only after this member has applied the leader's commit index.
  expect(await get(server, "k199")).toBe("199");
  const hashes = await Promise.all(
    all.map(async (place) => (await place.member?.server.maintenance.hashKv(HashKVRequest.create({}), {}))?.hash),
  );
  expect(new Set(hashes).size).toBe(1);
  const snaps = fs.readdirSync(path.join(c.dataDir, "member", "snap"));
  expect(snaps.some((name) => name.endsWith(".snap"))).toBe(true);
  expect(snaps.filter((name) => name.endsWith(".snap.db") || name.startsWith("tmp"))).toEqual([]);

  // The member restarts from that snapshot.
  await stop(c);
  const again = await start(c, all);
  expect(await get(again.server, "before")).toBe("1");
}, 180_000);

const put = (server: Server, key: string, value: string) =>
  server.keys.put(PutRequest.create({ key: utf8Bytes(key), value: utf8Bytes(value) }), {});

async function get(server: Server, key: string): Promise<string | undefined> {
  const answer = await server.reads.range(RangeRequest.create({ key: utf8Bytes(key) }), {});
  const { kvs } = decodeAnswer(RangeResponse, answer);
  return kvs[0] && utf8Text(kvs[0].value);
}

const UNTIL_MS = 60_000;

/** Resolves when the condition holds. Throws before the test times out, so the error names the condition. */
async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  const endMs = systemClock.monotonicMs() + UNTIL_MS;
  while (!(await condition())) {
    if (systemClock.monotonicMs() > endMs) throw new Error(`still false: ${condition}`);
    await systemClock.sleep(20);
  }
}

const serverOf = (place: Place): Server => (place.member as RunningMember).server;

describe("a member whose database was corrupted", () => {
  /** Starts three members, writes some history, stops the last one and changes a value in its database. */
  async function corrupted(changes: Partial<Config> = {}): Promise<Place[]> {
    const all = await places(["a", "b", "c"]);
    await Promise.all(all.map((place) => start(place, all, changes)));
    const [a, , c] = all as [Place, Place, Place];
    for (let i = 0; i < 10; i++) await put(serverOf(a), `k${i}`, `value-${i}-right`);
    await until(async () => (await get(serverOf(c), "k9")) !== undefined);
    await stop(c);
    await rewriteValue(c.dataDir, "value-3-right", "value-3-wrong");
    return all;
  }

  const hasCorruptAlarm = (server: Server) => server.alarms().some(({ alarm }) => alarm === AlarmType.Corrupt);

  it("refuses to start with --experimental-initial-corrupt-check, and starts without it", async () => {
    const all = await corrupted();
    const c = all[2] as Place;
    await expect(start(c, all, { initialCorruptCheck: true })).rejects.toThrow(
      /^[0-9a-f]+ found data inconsistency with peers$/,
    );
    // A member with correct data starts, although it could reach only one of its two peers.
    const b = all[1] as Place;
    const members = (await serverOf(b).members.list(MemberListRequest.create({}), {})).members.length;
    await stop(b);
    await start(b, all, { initialCorruptCheck: true });
    expect((await serverOf(b).members.list(MemberListRequest.create({}), {})).members).toHaveLength(members);
    await start(c, all);
    expect(await get(serverOf(c), "k3")).toBe("value-3-wrong");
  }, 180_000);

  it("causes a CORRUPT alarm, which blocks writes but not reads until it is disarmed", async () => {
    const changes = { corruptCheckIntervalMs: 200 };
    const all = await corrupted(changes);
    const [a, b, c] = all as [Place, Place, Place];
    expect(hasCorruptAlarm(serverOf(a))).toBe(false);
    await start(c, all, changes);
    await until(() => all.every((place) => hasCorruptAlarm(serverOf(place))));
    const leader = all.find((place) => serverOf(place).raftView().isLeader) as Place;
    expect(serverOf(a).alarms()).toEqual([{ memberId: 0n, alarm: AlarmType.Corrupt }]);
    await expect(put(serverOf(a), "k", "v")).rejects.toMatchObject({ kind: "Corrupt" });
    await expect(serverOf(b).leases.grant({ id: 0n, ttl: 60 }, {})).rejects.toMatchObject({ kind: "Corrupt" });
    await expect(serverOf(b).keys.compact(CompactionRequest.create({ revision: 2 }), {})).rejects.toMatchObject({
      kind: "Corrupt",
    });
    expect(await get(serverOf(b), "k1")).toBe("value-1-right");

    // Recovery: stop the corrupt member and start it again with correct data.
    await stop(c);
    if (c === leader) await until(() => serverOf(a).raftView().leaderId !== 0n && !serverOf(a).raftView().isLearner);
    await rewriteValue(c.dataDir, "value-3-wrong", "value-3-right");
    await start(c, all, changes);
    const disarm = { action: AlarmAction.Deactivate, memberId: 0n, alarm: AlarmType.Corrupt };
    await serverOf(a).maintenance.alarm(disarm, {});
    await put(serverOf(a), "k", "v");
  }, 180_000);

  it("is detected by comparing the hashes stored at compactions", async () => {
    const changes = { compactHashCheck: true, compactHashCheckIntervalMs: 200 };
    const all = await corrupted(changes);
    const [a, , c] = all as [Place, Place, Place];
    await start(c, all, changes);
    expect(all.some((place) => hasCorruptAlarm(serverOf(place)))).toBe(false);
    const revision = serverOf(a).header().revision;
    await serverOf(a).keys.compact(CompactionRequest.create({ revision, physical: true }), {});
    await until(() => all.every((place) => hasCorruptAlarm(serverOf(place))));
    expect(serverOf(a).alarms()).toEqual([{ memberId: 0n, alarm: AlarmType.Corrupt }]);
  }, 180_000);
});

/** Transfers leadership to another member, and waits until all members know the new leader. */
async function moveLeader(all: readonly Place[], to: Place): Promise<void> {
  const targetId = serverOf(to).member.id;
  await until(async () => {
    const leader = all.find((place) => serverOf(place).raftView().isLeader);
    if (leader && leader !== to)
      await serverOf(leader)
        .maintenance.moveLeader({ targetId }, {})
        .catch(() => {});
    return all.every((place) => serverOf(place).raftView().leaderId === targetId);
  });
}

it("leases survive changes of leader: none expires early, and each is revoked exactly once", async () => {
  const all = await places(["a", "b", "c"]);
  await Promise.all(all.map((place) => start(place, all)));
  const [a] = all as [Place, Place, Place];
  const ttl = 3;
  const kept = await serverOf(a).leases.grant({ id: 0n, ttl: 3600 }, {});
  const ids: bigint[] = [];
  for (let i = 0; i < 40; i++) {
    const { id } = await serverOf(all[i % 3] as Place).leases.grant({ id: 0n, ttl }, {});
    ids.push(id);
  }
  const lastGrantMs = systemClock.monotonicMs();
  await Promise.all(
    ids.map((lease, i) =>
      serverOf(a).keys.put(PutRequest.create({ key: utf8Bytes(`leased-${i}`), value: utf8Bytes("1"), lease }), {}),
    ),
  );
  for (let round = 0; round < 6; round++) {
    await moveLeader(all, all[round % 3] as Place);
    const { leases } = await serverOf(a).leases.list({});
    const isEarly = systemClock.monotonicMs() < lastGrantMs + ttl * 1000;
    if (isEarly) expect(leases).toContainEqual({ id: ids.at(-1) });
  }
  for (const place of all) {
    await until(async () => (await serverOf(place).leases.list({})).leases.length === 1);
    expect((await serverOf(place).leases.list({})).leases).toEqual([{ id: kept.id }]);
  }
  // One put and one deletion per lease, and nothing else.
  expect(serverOf(a).header().revision).toBe(1 + 2 * ids.length);
  const { count } = await serverOf(a).reads.range(
    RangeRequest.create({ key: utf8Bytes("leased-"), rangeEnd: utf8Bytes("leased."), countOnly: true }),
    {},
  );
  expect(count).toBe(0);

  // A stopping leader transfers its leadership first, so the others keep a leader.
  const leader = all.find((place) => serverOf(place).raftView().isLeader) as Place;
  const { term } = serverOf(leader).raftView();
  await stop(leader);
  const heir = all.find((place) => place.member && serverOf(place).raftView().isLeader);
  expect(heir && serverOf(heir).raftView().term).toBe(term + 1);
}, 180_000);

it("any member can be asked to add, promote, update and remove members", async () => {
  const all = await places(["a", "b", "c", "d"]);
  const [a, b, c, d] = all as [Place, Place, Place, Place];
  const three = [a, b, c];
  await Promise.all(three.map((place) => start(place, three)));
  await moveLeader(three, a);
  const asked = serverOf(b);
  // A follower can apply a change before the leader does. As in etcd, the leader drops the next change until it has
  // applied the previous one, so a call without a deadline would wait forever.
  const appliedEverywhere = () =>
    until(() => {
      const running = all.filter(({ member }) => member);
      return new Set(running.map((place) => serverOf(place).raftView().appliedIndex)).size === 1;
    });
  const add = () => asked.members.add({ peerUrls: [d.url], isLearner: true }, {});
  // Refused until the members have been connected for five seconds.
  await expect(add()).rejects.toMatchObject({ kind: "Unhealthy" });
  // On a busy machine, a change can succeed although its call fails. The retry then gets PeerURLExist.
  await until(() =>
    add().then(
      () => true,
      ({ kind }) => kind === "PeerURLExist",
    ),
  );
  const dId =
    (await asked.members.list({ linearizable: true }, {})).members.find(({ isLearner }) => isLearner)?.id ?? 0n;
  await appliedEverywhere();
  await expect(asked.members.add({ peerUrls: [a.url], isLearner: false }, {})).rejects.toMatchObject({
    kind: "PeerURLExist",
  });
  await appliedEverywhere();
  await expect(asked.members.add({ peerUrls: ["http://127.0.0.1:1"], isLearner: true }, {})).rejects.toMatchObject({
    kind: "TooManyLearners",
  });
  await expect(asked.members.promote({ id: dId }, {})).rejects.toMatchObject({ kind: "LearnerNotReady" });
  await expect(asked.members.promote({ id: 4711n }, {})).rejects.toMatchObject({ kind: "MemberNotFound" });
  await expect(asked.members.promote({ id: serverOf(c).member.id }, {})).rejects.toMatchObject({
    kind: "MemberNotLearner",
  });
  await expect(serverOf(a).maintenance.moveLeader({ targetId: dId }, {})).rejects.toMatchObject({
    kind: "BadLeaderTransferee",
  });
  await expect(asked.maintenance.moveLeader({ targetId: asked.member.id }, {})).rejects.toMatchObject({
    kind: "NotLeader",
  });

  // Changing the URLs does not turn a learner into a voter.
  await appliedEverywhere();
  const moved = await asked.members.update({ id: dId, peerUrls: [d.url, "http://127.0.0.1:1"] }, {});
  expect(moved.members.find(({ id }) => id === dId)).toMatchObject({
    isLearner: true,
    peerUrls: [d.url, "http://127.0.0.1:1"],
  });
  await appliedEverywhere();
  await asked.members.update({ id: dId, peerUrls: [d.url] }, {});

  await appliedEverywhere();
  await start(d, all, { isNewCluster: false });
  expect(serverOf(d).raftView().isLearner).toBe(true);
  await until(() =>
    asked.members.promote({ id: dId }, {}).then(
      () => true,
      ({ kind }) => kind === "MemberNotLearner",
    ),
  );
  await until(() => !serverOf(d).raftView().isLearner);
  await appliedEverywhere();

  // The leader removes itself once it has been connected for long enough. It then stops; the others continue.
  let left: (string | undefined)[] = [];
  await until(async () => {
    // Make d the leader: as a follower, it might learn of its removal from its peers and stop without answering.
    await moveLeader(all, d);
    return serverOf(d)
      .members.remove({ id: dId }, {})
      .then(
        ({ members }) => {
          left = members.map(({ name }) => name).sort();
          return true;
        },
        () => false,
      );
  });
  expect(left).toEqual(["a", "b", "c"]);
  expect(await serverOf(d).stopped).toMatchObject({ name: "MemberRemovedError" });
  await stop(d);
  await until(() => three.some((place) => serverOf(place).raftView().isLeader));
  await put(serverOf(c), "after", "removal");
  await appliedEverywhere();
  const updated = await serverOf(c).members.update(
    { id: serverOf(c).member.id, peerUrls: [c.url, "http://127.0.0.1:1"] },
    {},
  );
  expect(updated.members.find(({ id }) => id === serverOf(c).member.id)?.peerUrls).toEqual([
    c.url,
    "http://127.0.0.1:1",
  ]);

  // Without a quorum, a linearizable member list fails, but a serializable one works.
  await stop(a);
  await stop(b);
  const last = serverOf(c);
  await expect(last.members.list({ linearizable: true }, {})).rejects.toMatchObject({ kind: "Timeout" });
  expect((await last.members.list({ linearizable: false }, {})).members).toHaveLength(3);
}, 180_000);

it("a running compaction does not delay apply or reads when a snapshot is installed", async () => {
  const all = await places(["a", "b", "c"]);
  const [a, , c] = all as [Place, Place, Place];
  // Pause after every ten rows, so that the compaction on c outlasts the rest of the test.
  const slow = { compactionBatchLimit: 10, compactionSleepIntervalMs: 500 };
  await Promise.all(all.map((place) => start(place, all, place === c ? slow : {})));
  const puts = Array.from({ length: 100 }, (_, i) => ({
    request: {
      kind: "requestPut" as const,
      value: PutRequest.create({ key: utf8Bytes(`k${i}`), value: utf8Bytes("v") }),
    },
  }));
  for (let i = 0; i < 20; i++) await serverOf(a).keys.txn(TxnRequest.create({ success: puts }), {});
  const { revision } = serverOf(a).header();
  await serverOf(a).keys.compact(CompactionRequest.create({ revision }), {});
  // The linearizable read shows that c has applied the compaction, which is now running.
  expect(await get(serverOf(c), "k0")).toBe("v");
  await stop(c);
  for (let i = 0; i < 200; i++) await put(serverOf(a), `later-${i}`, `${i}`);

  const lines: string[] = [];
  await start(c, all, slow, { ...silentLogger, info: (line) => lines.push(line) });
  expect(await get(serverOf(c), "later-199")).toBe("199");
  const [resumed, installing] = ["resume scheduled compaction", "applying snapshot"].map((line) => lines.indexOf(line));
  expect(resumed).toBeGreaterThanOrEqual(0);
  expect(installing).toBeGreaterThan(resumed as number);
  expect(lines).toContain("applied snapshot");
  expect(lines).not.toContain("finished scheduled compaction");
  // Nothing of the old compaction is left, and the next one has the same result on all members.
  const now = serverOf(a).header().revision;
  await serverOf(c).keys.compact(CompactionRequest.create({ revision: now, physical: true }), {});
  const hashes = all.map(
    async (place) => (await serverOf(place).maintenance.hashKv(HashKVRequest.create({}), {})).hash,
  );
  expect(new Set(await Promise.all(hashes)).size).toBe(1);
}, 180_000);

it("a learner can be promoted only once it has 90% of its leader's log", async () => {
  const all = await places(["a", "b", "c", "d"]);
  const [a, , , d] = all as [Place, Place, Place, Place];
  const three = all.slice(0, 3);
  await Promise.all(three.map((place) => start(place, three)));
  await moveLeader(three, a);
  const leader = serverOf(a);
  await until(() =>
    leader.members.add({ peerUrls: [d.url], isLearner: true }, {}).then(
      () => true,
      () => false,
    ),
  );
  const { members } = await leader.members.list({ linearizable: true }, {});
  const id = members.find(({ isLearner }) => isLearner)?.id as bigint;
  const matchOf = (member: bigint) => leader.raftStatus().progress.get(member)?.match ?? 0;
  const [own, learner] = [() => matchOf(leader.member.id), () => matchOf(id)];
  const isCaughtUp = () => own() > 0 && learner() === own();
  const promote = () =>
    leader.members.promote({ id }, {}).then(
      () => "promoted",
      (error: { readonly kind?: string }) => error.kind,
    );
  await start(d, all, { isNewCluster: false });
  for (let i = 0; i < 30; i++) await put(leader, "k", `${i}`);
  await until(isCaughtUp);
  await stop(d);
  const far = Math.floor(learner() / 0.9) + 1;
  while (own() < far) await put(leader, "k", "v");
  expect(learner()).toBeLessThan(own() * 0.9);
  expect(await promote()).toBe("LearnerNotReady");

  await start(d, all, { isNewCluster: false });
  await until(isCaughtUp);
  await stop(d);
  const near = Math.floor(learner() / 0.9);
  while (own() < near) await put(leader, "k", "v");
  expect(learner()).toBeLessThan(own());
  expect(learner()).toBeGreaterThanOrEqual(own() * 0.9);
  expect(await promote()).toBe("promoted");
}, 180_000);

it("a downgrade can be validated, enabled and cancelled; while it is enabled, this version refuses to start", async () => {
  const [a] = (await places(["a"])) as [Place];
  const { server } = await start(a, [a]);
  await until(() => server.clusterVersion() === "3.5.0");
  const ask = (action: number, version = "") => server.versions.downgrade({ action, version }, {});
  const kindOf = (action: number, version?: string) =>
    ask(action, version).then(
      (response) => response.version,
      (error: { readonly kind?: string }) => error.kind,
    );
  const { Validate, Enable, Cancel } = DowngradeAction;
  expect(await kindOf(Validate, "3.4")).toBe("3.5.0");
  expect(await kindOf(Validate, "3.4.23")).toBe("3.5.0");
  for (const version of ["3.3", "3.5.0", "3.6", "2.5"]) {
    expect(await kindOf(Validate, version)).toBe("InvalidDowngradeTargetVersion");
  }
  for (const version of ["", "3", "latest"]) expect(await kindOf(Enable, version)).toBe("WrongDowngradeVersionFormat");
  expect(await kindOf(Cancel)).toBe("NoInflightDowngrade");
  expect(await kindOf(7)).toBe("UnknownMethod");
  expect(await kindOf(Enable, "3.4.0")).toBe("3.5.0");
  expect(await kindOf(Validate, "3.4")).toBe("DowngradeInProcess");
  expect(await kindOf(Cancel)).toBe("3.5.0");
  expect(await kindOf(Enable, "3.4")).toBe("3.5.0");
  await put(server, "still", "served");
  await stop(a);
  await expect(start(a, [a])).rejects.toMatchObject({
    message: "invalid downgrade; server version is not allowed to join when downgrade is enabled",
    fields: { "current-server-version": "3.5.36", "target-cluster-version": "3.4.0" },
  });
}, 120_000);

it("a member survives forged messages on its peer port, and can be restarted afterwards", async () => {
  const all = await places(["a"]);
  const [a] = all as [Place];
  const { server } = await start(a, all);
  const { id, clusterId } = server.member;
  const headers = {
    "X-Etcd-Cluster-ID": hexId(clusterId),
    "X-Server-Version": "3.5.0",
    "X-Min-Cluster-Version": "3.0.0",
  };
  const post = async (message: Parameters<typeof Message.encode>[0]): Promise<number> => {
    const body = Message.encode({ from: 2n, to: id, ...message });
    return (await fetch(`${a.url}/raft`, { method: "POST", headers, body })).status;
  };
  const propose = (type: number, data: Uint8Array) => post({ type: MessageType.MsgProp, entries: [{ type, data }] });
  expect(await post({ type: MessageType.MsgProp })).toBe(500);
  expect(await propose(EntryType.EntryNormal, utf8Bytes("garbage"))).toBe(500);
  // These proposals could come from a correct member, but cannot be applied.
  const removal = { type: ConfChangeType.ConfChangeRemoveNode, nodeId: id };
  expect(await propose(EntryType.EntryConfChange, ConfChange.encode(removal))).toBe(204);
  const attributes = { method: "PUT", path: "/0/members/2a/attributes", val: "{}" };
  expect(await propose(EntryType.EntryNormal, Request.encode(attributes))).toBe(204);
  // A snapshot that raft would accept, but with garbage instead of a database.
  const confState = { voters: [id] };
  const snapshot = { data: undefined, metadata: { index: 1000, term: 9, confState } };
  const message = Message.encode({ type: MessageType.MsgSnap, from: 2n, to: id, term: 9, snapshot });
  const length = Buffer.alloc(8);
  length.writeBigUInt64BE(BigInt(message.length));
  const body = Buffer.concat([length, message, Buffer.alloc(100_000, "garbage")]);
  expect((await fetch(`${a.url}/raft/snapshot`, { method: "POST", headers, body })).status).toBe(500);
  await put(server, "k", "v");
  await stop(a);
  expect(await get((await start(a, all)).server, "k")).toBe("v");
});
