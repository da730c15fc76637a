/** Writes the log of a member with a random past: lost leaders, overwritten entries and changes of members. */
import { systemClock } from "../../../packages/server/src/lib/clock.ts";
import { silentLogger } from "../../../packages/server/src/lib/log.ts";
import type { Random } from "../../../packages/server/src/lib/random.ts";
import { InternalRaftRequest, Metadata } from "../../../packages/server/src/pb/etcdserverpb.ts";
import { ConfChange, ConfChangeType, Entry, EntryType } from "../../../packages/server/src/pb/raftpb.ts";
import { encodeConfChangeContext } from "../../../packages/server/src/storage/schema/index.ts";
import { createWal } from "../../../packages/server/src/storage/wal/index.ts";
import { peerUrlOf } from "./stock-cluster.ts";

export const SELF = 0xan;
export const METADATA = Metadata.encode({ nodeId: SELF, clusterId: 0xc1n });
export const WAL_OPTIONS = { clock: systemClock, logger: silentLogger, unsafeNoFsync: true };

type Content = Pick<Entry, "type" | "data">;

export function put(key: string, value: string): Content {
  const request = { header: { id: 1n }, put: { key: Buffer.from(key), value: Buffer.from(value) } };
  return { type: EntryType.EntryNormal, data: InternalRaftRequest.encode(request) };
}

function deletion(key: string): Content {
  const request = { header: { id: 1n }, deleteRange: { key: Buffer.from(key) } };
  return { type: EntryType.EntryNormal, data: InternalRaftRequest.encode(request) };
}

function change(type: ConfChangeType, nodeId: bigint, { isPromote = false, host = nodeId.toString(16) } = {}): Content {
  const isLearner = type === ConfChangeType.ConfChangeAddLearnerNode;
  const member = { id: nodeId, name: "", peerUrls: [peerUrlOf(host)], clientUrls: [], isLearner };
  const context = encodeConfChangeContext({ member, isPromote });
  return { type: EntryType.EntryConfChange, data: ConfChange.encode({ id: 0n, type, nodeId, context }) };
}

/** Returns what the cluster commits. In the end, `a` is the only voter, and there may be a learner. */
function committedChanges(random: Random, write: () => Content): Content[] {
  const { ConfChangeAddNode, ConfChangeAddLearnerNode, ConfChangeRemoveNode, ConfChangeUpdateNode } = ConfChangeType;
  const changes: Content[] = [];
  let id = 0x100n;
  for (let count = random.below(3); count > 0; count--, id++) {
    changes.push(change(ConfChangeAddLearnerNode, id));
    if (random.below(2)) changes.push(change(ConfChangeAddNode, id, { isPromote: true }));
    if (random.below(2)) changes.push(change(ConfChangeUpdateNode, id, { host: `moved-${id}` }));
    changes.push(change(ConfChangeRemoveNode, id));
  }
  if (random.below(2)) changes.push(change(ConfChangeAddLearnerNode, id));
  return [...changes.flatMap((each) => [write(), each]), ...Array.from({ length: 1 + random.below(20) }, write)];
}

export async function writeRandomLog(walDir: string, random: Random): Promise<void> {
  const segmentBytes = random.below(3) === 0 ? 64_000 : 512 + 8 * random.below(200);
  await using wal = await createWal(walDir, METADATA, { ...WAL_OPTIONS, segmentBytes });
  const key = (): string => `k${random.below(8)}`;
  const write = (): Content => (random.below(5) === 0 ? deletion(key()) : put(key(), `${random.bits64()}`));
  let term = 1;
  let commit = 0;
  const save = (content: Content, index: number): Promise<void> =>
    wal.save({ term, vote: 0n, commit }, [Entry.create({ ...content, term, index })]);
  const append = (content: Content): Promise<void> => save(content, ++commit);
  const loseQuorum = async (): Promise<void> => {
    const count = 1 + random.below(60);
    const addition = random.below(2 * count);
    for (let i = 0; i < count; i++) {
      const content = i === addition ? change(ConfChangeType.ConfChangeAddNode, 0xdeadn) : put(key(), "discarded");
      await save(content, commit + 1 + i);
    }
    term++;
    await append({ type: EntryType.EntryNormal, data: undefined });
  };
  await append(change(ConfChangeType.ConfChangeAddNode, SELF));
  term++;
  for (const content of committedChanges(random, write)) {
    if (random.below(15) === 0) await loseQuorum();
    await append(content);
  }
  if (random.below(5) > 0) await loseQuorum();
  for (let count = random.below(4); count > 0; count--) await append(write());
}
