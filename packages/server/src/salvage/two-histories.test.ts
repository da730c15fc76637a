import fs from "node:fs";
import path from "node:path";
import {
  AlarmAction,
  AlarmRequest,
  AlarmType,
  CompactionRequest,
  Compare,
  CompareTarget,
  DeleteRangeRequest,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  PutRequest,
  TxnRequest,
} from "@etcd-ts/client/wire";
import { afterEach, expect, it } from "vitest";
import { InternalRaftRequest, Metadata } from "../pb/etcdserverpb.ts";
import { Entry, HardState, Snapshot } from "../pb/raftpb.ts";
import { Snapshot as SnapshotRecord } from "../pb/walpb.ts";
import { systemFiles } from "../storage/file-system.ts";
import { encodeKeyValue, revisionKey, tombstoneKey } from "../storage/index.ts";
import type { Row } from "../storage/pages/rows.ts";
import { encodeSnapFile, snapFileName } from "../storage/snap/snap-store.ts";
import { removeFolders, temporaryFolder } from "../storage/testing/small-members.ts";
import { writeBolt } from "../storage/testing/write-bolt.ts";
import { segmentName } from "../storage/wal/names.ts";
import { RecordBuffer, RecordType } from "../storage/wal/record-buffer.ts";
import { SEGMENT_BYTES } from "../storage/wal/types.ts";
import { salvage } from "./salvage.ts";

afterEach(removeFolders);

const range = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i);
const putAt = (index: number, history: string) => ({ key: Buffer.from(`${history}/${index}`), value: Buffer.of(1) });

/** Writes a chain of segments, each from one bound to the next. By default, every entry puts a new key. */
function writeLog(
  dir: string,
  { history = "new", nodeId = 1n, sequence = 1, bounds = [10, 15, 25], snapIndex = 0, snapTerm = 2 },
  requestAt = (index: number): Partial<InternalRaftRequest> => ({ put: PutRequest.create(putAt(index, history)) }),
): string[] {
  let crc = sequence;
  return bounds.slice(1).map((end, i) => {
    const buffer = new RecordBuffer();
    buffer.crc(crc);
    crc = buffer.data(RecordType.metadata, Metadata.encode({ nodeId, clusterId: nodeId }), crc);
    for (const index of range(bounds[i]!, end)) {
      const data = InternalRaftRequest.encode({ header: { id: BigInt(index) }, ...requestAt(index) });
      crc = buffer.entry(Entry.create({ index, term: 2, data }), crc);
      crc = buffer.hardState(HardState.create({ term: 2, commit: index }), crc);
      if (index === snapIndex)
        crc = buffer.data(RecordType.snapshot, SnapshotRecord.encode({ index, term: snapTerm }), crc);
    }
    const file = path.join(dir, "member/wal", segmentName(sequence + i, bounds[i]!).name);
    fs.writeFileSync(file, Buffer.concat(buffer.pieces()));
    return file;
  });
}

function writeSnap(dir: string, { index, term, voter }: { index: number; term: number; voter: bigint }): void {
  const metadata = { index, term, confState: { voters: [voter] } };
  fs.writeFileSync(`${dir}/member/snap/${snapFileName(metadata)}`, encodeSnapFile(Snapshot.create({ metadata })));
}

/** Returns a member without a WAL, whose database has the keys of the entries 2 to 20. */
async function member(
  historyOf = (_main: number) => "new",
  { index = 20, compacted = 0, endsWithDeletion = false, lost = 0, term = 2 } = {},
): Promise<string> {
  const dir = temporaryFolder();
  for (const name of ["snap", "wal"]) fs.mkdirSync(`${dir}/member/${name}`, { recursive: true });
  const buckets: Record<string, Row[]> = {
    key: range(2, 21).map((main) => [
      revisionKey(main, 0),
      encodeKeyValue({
        ...putAt(main, historyOf(main)),
        createRevision: main,
        modRevision: main,
        version: 1,
        lease: 0n,
      }),
    ]),
    members: [[Buffer.from("1"), Buffer.from('{"id":1,"peerURLs":["http://localhost:2380"]}')]],
    meta: [
      [Buffer.from("consistent_index"), Buffer.of(0, 0, 0, 0, 0, 0, 0, index)],
      [Buffer.from("term"), Buffer.of(0, 0, 0, 0, 0, 0, 0, term)],
    ],
  };
  if (endsWithDeletion) {
    const empty = { value: Buffer.of(), createRevision: 0, modRevision: 0, version: 0, lease: 0n };
    buckets["key"]!.push([tombstoneKey(21, 0), encodeKeyValue({ ...putAt(19, historyOf(19)), ...empty })]);
  }
  if (lost) buckets["key"]!.splice(lost - 2, 1);
  if (compacted) buckets["meta"]!.splice(1, 0, [Buffer.from("finishedCompactRev"), revisionKey(compacted, 0)]);
  const file = await systemFiles.open(`${dir}/member/snap/db`, "create");
  await writeBolt({ rows: (bucket) => buckets[bucket] ?? [] }, file);
  await file.close();
  return dir;
}

const WHOLE = { keys: 23, revision: 24 };

it.each([
  ["have other IDs", { nodeId: 2n, sequence: 3, bounds: [25, 40] }, true],
  ["have the same IDs, and overlap", { sequence: 3, bounds: [18, 40] }, true],
  ["alternate with its own", { sequence: 1, bounds: [12, 17, 30, 40] }, true],
  ["come first", { sequence: 0, bounds: [2, 10] }, true],
  ["are an early copy of its own", { history: "new", sequence: 0, bounds: [2, 6] }, true],
  ["could follow a gap", { sequence: 9, bounds: [90, 99] }, false],
])("salvage() leaves out WAL files that %s", async (_, other, isComplete) => {
  const source = await member();
  writeLog(source, {});
  const unusedFiles = writeLog(source, { history: "old", ...other });
  expect(await salvage({ source })).toMatchObject({ ...WHOLE, isComplete, unusedFiles });
});

it("salvage() takes the last part of one WAL if the database is ahead of all parts", async () => {
  const source = await member();
  const unusedFiles = writeLog(source, { sequence: 0, bounds: [2, 4] });
  writeLog(source, { bounds: [10, 17] });
  expect(await salvage({ source })).toMatchObject({ keys: 19, isComplete: true, unusedFiles });
});

/** Moves the root away from where the meta pages expect it, as a commit during a slow copy does. */
function tear(dir: string): void {
  const file = `${dir}/member/snap/db`;
  const bytes = fs.readFileSync(file);
  const at = Number(bytes.readBigUInt64LE(32)) * 4096;
  const root = Buffer.from(bytes.subarray(at, at + 4096));
  root.writeBigUInt64LE(BigInt(bytes.length / 4096));
  fs.writeFileSync(file, Buffer.concat([bytes.fill(0, at, at + 4096), root]));
}

it.each([
  ["an early file of the same WAL", { sequence: 0, bounds: [2, 6] }],
  ["the first file of the same restored WAL", { sequence: 0, bounds: [1, 6], snapIndex: 1, snapTerm: 1 }],
  ["the WAL of another cluster", { history: "old", nodeId: 2n, sequence: 3, bounds: [18, 40] }],
  ["a later WAL with the same IDs", { history: "old", sequence: 9, bounds: [90, 99] }],
])("salvage() applies the WAL of a torn copy that also has %s", async (_, other) => {
  const source = await member();
  writeLog(source, {});
  const unusedFiles = writeLog(source, other);
  tear(source);
  expect(await salvage({ source })).toMatchObject({ ...WHOLE, unusedFiles });
});

it.each([
  ["no key", () => "old"],
  ["only keys between the old ones", (main: number) => (main === 15 ? "new" : "old")],
])("salvage() never applies the old WAL to a torn copy that has %s from after its restore", async (_, historyOf) => {
  const source = await member(historyOf);
  writeLog(source, { sequence: 0, bounds: [1, 16], snapIndex: 1, snapTerm: 1 });
  const old = writeLog(source, { history: "old", sequence: 3, bounds: [10, 40] });
  tear(source);
  expect(await salvage({ source })).toMatchObject({
    keys: 19,
    isComplete: false,
    unusedFiles: expect.arrayContaining(old),
  });
});

const LONG = "k".repeat(330);

/** Returns a compacted member whose tree is only the leaf with the revision `kept`. The second of its two leaves has 12 to 20. */
async function memberWithLooseLeaf(
  index: number,
  endsWithDeletion = false,
  compacted = 12,
  kept = 20,
): Promise<string> {
  const dir = await member(() => LONG, { index, compacted, endsWithDeletion });
  const file = `${dir}/member/snap/db`;
  const bytes = fs.readFileSync(file);
  const leaf = Math.floor(bytes.indexOf(`${LONG}/${kept}`) / 4096);
  const bucket = bytes.indexOf("key", Number(bytes.readBigUInt64LE(32)) * 4096);
  bytes.writeBigUInt64LE(BigInt(leaf), bucket + "key".length);
  fs.writeFileSync(file, bytes);
  return dir;
}

it.each([
  ["ends with a repeated value", 16, [20]],
  ["has only repeated values after its index", 18, [19, 20]],
])("salvage() notices that the root of the keys is a page of a later tree, which %s", async (_, index, repeated) => {
  const source = await memberWithLooseLeaf(index);
  writeLog(source, { bounds: [17, 21 + repeated.length] }, (at) => ({
    put: PutRequest.create(putAt(repeated[at - 21] ?? at, LONG)),
  }));
  expect(await salvage({ source })).toMatchObject({ keys: 19, isComplete: false, isTreeStale: true });
});

it("salvage() notices such a page by the later root if the WAL was copied first", async () => {
  const source = await memberWithLooseLeaf(18);
  writeLog(source, { history: LONG, bounds: [17, 19] });
  const later = await member(() => LONG, { compacted: 12 });
  tear(later);
  fs.appendFileSync(`${source}/member/snap/db`, fs.readFileSync(`${later}/member/snap/db`).subarray(-4096));
  expect(await salvage({ source })).toMatchObject({ keys: 19, isComplete: false, isTreeStale: true });
});

it.each([
  ["a deletion", { deleteRange: DeleteRangeRequest.create({ key: putAt(19, LONG).key }) }, 18],
  // No key of this member has that lease, so the replay deletes none.
  ["the end of a lease", { leaseRevoke: LeaseRevokeRequest.create({ id: 7n }) }, 19],
])("salvage() notices such a page if it ends with %s", async (_, deletion, keys) => {
  const source = await memberWithLooseLeaf(18, true);
  writeLog(source, { bounds: [17, 22] }, (at) => (at === 21 ? deletion : { put: PutRequest.create(putAt(at, LONG)) }));
  expect(await salvage({ source })).toMatchObject({ keys, isComplete: false, isTreeStale: true });
});

it("salvage() notices such a page if the WAL has lost the entry of its last row", async () => {
  const source = await memberWithLooseLeaf(18);
  const [first] = writeLog(source, { history: LONG, bounds: [17, 21, 23] });
  fs.truncateSync(first!, fs.readFileSync(first!).indexOf(`${LONG}/20`));
  expect(await salvage({ source })).toMatchObject({ isComplete: false, isTreeStale: true });
});

it.each([
  { repeated: 15, writes: 0, endsWithDeletion: false, keys: 9 },
  { repeated: 15, writes: 6, endsWithDeletion: false, keys: 15 },
  { repeated: 20, writes: 6, endsWithDeletion: true, keys: 14 },
])(
  "salvage() revives no key of a free page because an entry repeats the value of revision $repeated, and $writes writes follow",
  async ({ repeated, writes, endsWithDeletion, keys }) => {
    const source = await memberWithLooseLeaf(21, endsWithDeletion);
    writeLog(source, { bounds: [22, 23 + writes] }, (at) => ({
      put: PutRequest.create(putAt(at === 22 ? repeated : at, LONG)),
    }));
    expect(await salvage({ source })).toMatchObject({ keys, isComplete: true, isTreeStale: false });
  },
);

const compaction = (revision: number) => ({ compaction: CompactionRequest.create({ revision }) });
const putsThen = (later: Record<number, Partial<InternalRaftRequest>>) => (at: number) =>
  at <= 20 ? { put: PutRequest.create(putAt(at, LONG)) } : (later[at] ?? {});

const putAfterTree = { put: PutRequest.create(putAt(21, LONG)) };

it("salvage() does not blame missing keys on entries that were lost after the compaction", async () => {
  const source = await memberWithLooseLeaf(25, false, 21);
  writeLog(source, { bounds: [2, 23] }, putsThen({ 21: putAfterTree, 22: compaction(21) }));
  // The keys of both leaves come back. That of entry 21 is in no page, and remains part of the unknown loss.
  expect(await salvage({ source })).toMatchObject({ keys: 19, isComplete: false, isLossKnown: false });
});

// Before 3.5.16, etcd removes the deletions at the revision of a compaction, so an intact tree can end before it.
it.each([
  ["before a deletion and its compaction", {}],
  ["after a refused compaction of the same revision", { 21: compaction(21) }],
])("salvage() revives no key of a free page if the WAL was copied %s", async (_, later) => {
  const source = await memberWithLooseLeaf(25, false, 21);
  writeLog(source, { bounds: [2, 22] }, putsThen(later));
  expect(await salvage({ source })).toMatchObject({ keys: 9, isComplete: true, isTreeStale: false });
});

function putIfAt(value: number, put: ReturnType<typeof putAt>): Partial<InternalRaftRequest> {
  const targetUnion = { kind: "modRevision", value } as const;
  const compare = [Compare.create({ key: put.key, target: CompareTarget.Mod, targetUnion })];
  return {
    txn: TxnRequest.create({ compare, success: [{ request: { kind: "requestPut", value: PutRequest.create(put) } }] }),
  };
}

it.each([
  ["lost an election for a key whose lease has ended since", putIfAt(0, putAt(1, "leader"))],
  ["lost an election to a name of the same length", putIfAt(0, { ...putAt(15, LONG), value: Buffer.of(2) })],
  ["tried to create a key with the value that it has", putIfAt(0, putAt(15, LONG))],
  ["tried to change a key that was deleted long ago", putIfAt(5, putAt(5, LONG))],
])("salvage() has no doubt about an intact member whose client has %s", async (_, failed) => {
  const source = await memberWithLooseLeaf(23, false, 21);
  const leaseRevoke = LeaseRevokeRequest.create({ id: 7n });
  writeLog(source, { bounds: [21, 24] }, putsThen({ 21: failed, 22: { leaseRevoke }, 23: compaction(21) }));
  expect(await salvage({ source })).toMatchObject({ keys: 9, revision: 21, doubts: [], damage: [] });
});

it("salvage() takes no refused put from a WAL that was copied during an alarm", async () => {
  const source = await member(() => LONG, { index: 25 });
  const alarm = AlarmRequest.create({ action: AlarmAction.Activate, alarm: AlarmType.NoSpace, memberId: 1n });
  const requestAt = (at: number) =>
    at === 18 ? { alarm } : { put: PutRequest.create(putAt(at, at < 18 ? LONG : "refused")) };
  writeLog(source, { bounds: [10, 20] }, requestAt);
  expect(await salvage({ source })).toMatchObject({ keys: 19, revision: 20, doubts: [] });
});

const creationsUpTo = (last: number) => (at: number) =>
  at <= last ? putIfAt(0, putAt(at, "new")) : { leaseRevoke: LeaseRevokeRequest.create({ id: 7n }) };

it("salvage() takes the last creations from the WAL if the tree lacks them, although a lease has ended", async () => {
  const source = await member(undefined, { index: 24 });
  writeLog(source, {}, creationsUpTo(23));
  expect(await salvage({ source })).toMatchObject({ keys: 22, isComplete: true, isTreeStale: true });
});

it("salvage() names a key whose row is not that of its creation, between other creations", async () => {
  const source = await member();
  writeLog(source, { bounds: [10, 22] }, (at) =>
    at === 15 ? putIfAt(0, { ...putAt(at, "new"), value: Buffer.of(2) }) : creationsUpTo(20)(at),
  );
  expect(await salvage({ source })).toMatchObject({ isComplete: false, doubtfulKeys: [{ doubt: "damaged" }] });
});

it("salvage() notices a lost creation whose revision the writes around it leave free", async () => {
  const source = await member(undefined, { index: 21, compacted: 20, lost: 15 });
  writeLog(source, { bounds: [10, 22] }, (at) =>
    at === 10 ? { put: PutRequest.create(putAt(at, "new")) } : creationsUpTo(20)(at),
  );
  expect(await salvage({ source })).toMatchObject({ isComplete: false, isTreeStale: true });
});

it.each([
  ["notices a lost creation, although the lease of another key has ended", 1, true],
  ["takes a creation for failed if its key had a lease that has ended", 15, false],
])("salvage() %s", async (_, leasedKey, isTreeStale) => {
  const source = await member(undefined, { index: 23, compacted: 20, lost: 15 });
  const requests = [
    { leaseGrant: LeaseGrantRequest.create({ id: 7n, ttl: 60 }) },
    { put: PutRequest.create(putAt(14, "new")) },
    { put: PutRequest.create({ ...putAt(leasedKey, "new"), value: Buffer.of(2), lease: 7n }) },
    putIfAt(0, putAt(15, "new")),
    { leaseRevoke: LeaseRevokeRequest.create({ id: 7n }) },
  ];
  writeLog(source, { bounds: [14, 24] }, (at) => requests[at - 14] ?? { put: PutRequest.create(putAt(at - 3, "new")) });
  expect(await salvage({ source })).toMatchObject({ isComplete: !isTreeStale, isTreeStale });
});

const RESTORED = { snapIndex: 1, snapTerm: 1 };

it("salvage() takes later rows from free pages if the WAL of a restored member was copied before its first put", async () => {
  const source = await memberWithLooseLeaf(20, false, 0, 2);
  writeLog(source, { sequence: 0, bounds: [1, 4], ...RESTORED }, () => ({}));
  expect(await salvage({ source })).toMatchObject({ keys: 19, isComplete: false });
});

it("salvage() has no doubt about the term that a restore has stored, and that etcd 3.4 never updates", async () => {
  const source = await member((main) => (main < 5 ? "old" : "new"), { term: 1 });
  writeLog(source, { sequence: 0, bounds: [1, 25], ...RESTORED }, (at) =>
    at < 5 ? {} : { put: PutRequest.create(putAt(at, "new")) },
  );
  expect(await salvage({ source })).toMatchObject({ ...WHOLE, doubts: [] });
});

it("salvage() has a doubt if it applies entries to a tree that has their rows already", async () => {
  const source = await member(undefined, { index: 18, compacted: 18 });
  writeLog(source, { bounds: [10, 22] }, (at) => ({ put: PutRequest.create(putAt(at === 21 ? 18 : at, "new")) }));
  expect(await salvage({ source })).toMatchObject({ doubts: [expect.stringContaining("applied twice")] });
});

const oldPut = (main: number) => ({ put: PutRequest.create(putAt(main, "old")) });
const oldCreation = (main: number) => ({
  txn: TxnRequest.create({ success: [{ request: { kind: "requestPut", value: oldPut(main).put } }] }),
});

it.each([
  ["has tried to create an old key again", RESTORED, [oldCreation(3)]],
  ["repeats old values, the newest among them", RESTORED, [oldPut(3), oldPut(20)]],
  ["repeats an old value under other IDs", { ...RESTORED, nodeId: 2n }, [oldPut(3)]],
  ["is of a member that has joined the restored cluster", { nodeId: 2n, bounds: [2, 4], snapIndex: 2 }, []],
])("salvage() never applies the old WAL to a torn copy whose new WAL %s", async (_, own, requests) => {
  const source = await member(() => "old");
  writeLog(source, { sequence: 0, bounds: [1, 4], ...own }, (index) => requests[index - 2] ?? {});
  const old = writeLog(source, { history: "old", sequence: 3, bounds: [10, 40] });
  tear(source);
  expect(await salvage({ source })).toMatchObject({
    keys: 19,
    isComplete: false,
    unusedFiles: expect.arrayContaining(old),
  });
});

it("salvage() applies neither of two WALs that both agree with the database", async () => {
  const source = await member();
  const unusedFiles = [...writeLog(source, {}), ...writeLog(source, { sequence: 3, bounds: [18, 40] })];
  const doubts = [expect.stringContaining("none was applied")];
  expect(await salvage({ source })).toMatchObject({ keys: 19, unusedFiles, doubts });

  fs.rmSync(`${source}/member/snap/db`);
  await expect(salvage({ source })).rejects.toThrow("none was applied");
});

it.each<[string, (files: string[]) => void]>([
  ["a file that is cut off", ([first]) => fs.truncateSync(first!, fs.statSync(first!).size - 11)],
  ["a damaged first record", ([, second]) => fs.writeFileSync(second!, Buffer.alloc(24, 0xff), { flag: "r+" })],
  [
    "a missing file after a full one",
    ([first, second]) => {
      fs.truncateSync(first!, SEGMENT_BYTES + 8);
      fs.rmSync(second!);
    },
  ],
])("salvage() still reads one WAL past %s", async (_, damage) => {
  const source = await member();
  damage(writeLog(source, { bounds: [10, 22, 25, 30] }));
  expect(await salvage({ source })).toMatchObject({ unusedFiles: [], replayed: { to: 29 } });
});

it.each([
  ["another cluster", 2n, true],
  ["the member itself", 1n, false],
])("salvage() judges a later raft snapshot of %s", async (_, voter, isComplete) => {
  const source = await member();
  writeLog(source, {});
  writeSnap(source, { index: 900, term: 7, voter });
  expect(await salvage({ source })).toMatchObject({ ...WHOLE, isComplete });
});

it.each([
  [35, true],
  [36, false],
])(
  "salvage() leaves out a later raft snapshot with its IDs only if the other WAL records it: %i",
  async (index, isComplete) => {
    const source = await member();
    writeLog(source, {});
    writeLog(source, { history: "old", sequence: 3, bounds: [18, 40], snapIndex: 35 });
    writeSnap(source, { index, term: 2, voter: 1n });
    expect(await salvage({ source })).toMatchObject({ ...WHOLE, isComplete });
  },
);
