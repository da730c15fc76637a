/** One etcd in memory: our own raft, on a model of etcd's WAL and database. */
import { silentLogger } from "../../../packages/server/src/lib/log.ts";
import type { Random } from "../../../packages/server/src/lib/random.ts";
import {
  ConfChange,
  ConfChangeType,
  type ConfState,
  type Entry,
  EntryType,
  type Message,
} from "../../../packages/server/src/pb/raftpb.ts";
import { emptyConfState, MemoryStorage, RawNode } from "../../../packages/server/src/raft/index.ts";
import type { Member } from "../../../packages/server/src/storage/index.ts";

export const ELECTION_TICKS = 2;

/** Each write has its own key, so a database has all the writes in its rows. */
export interface Database {
  readonly index: number;
  readonly term: number;
  readonly revision: number;
  readonly rows: readonly { readonly revision: number; readonly write: number }[];
  /** The rows up to this revision cannot be compared, as if later writes had replaced them. */
  readonly compacted: number;
  readonly members: readonly Member[];
  readonly removed: readonly bigint[];
  /** The member against which a CORRUPT alarm is raised. */
  readonly accused?: bigint | undefined;
  /** A value differs, which only the hash shows. */
  readonly isCorrupt?: boolean;
}

export interface Disk {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  term: number;
  vote: bigint;
  /** etcd writes a new commit index only together with further entries, or when it stops. */
  commit: number;
  /** The entries follow the last raft snapshot, or begin at 1. */
  snapshot: { readonly index: number; readonly term: number };
  entries: readonly Entry[];
  isFromEmpty: boolean;
  db: Database;
  isDamaged: boolean;
}

export type Request =
  | { readonly type: "put"; readonly write: number }
  | { readonly type: "publish"; readonly id: string; readonly name: string; readonly nonce: number }
  | { readonly type: "alarm"; readonly id?: string };

export const EMPTY_DATABASE: Database = {
  index: 0,
  term: 0,
  revision: 1,
  rows: [],
  compacted: 0,
  members: [],
  removed: [],
};

export const memberAt = (name: string, id: bigint, isLearner = false): Member => ({
  id,
  name: "",
  isLearner,
  peerUrls: [`http://${name}:2380`],
  clientUrls: [],
});

export const hostOfMember = ({ peerUrls }: Member): string =>
  peerUrls[0]?.slice("http://".length, -":2380".length) ?? "";

export const confChange = (type: ConfChangeType, nodeId: bigint, name: string): ConfChange => ({
  id: 0n,
  type,
  nodeId,
  context: Buffer.from(name),
});

export const changeEntry = (change: ConfChange, term: number, index: number): Entry => ({
  term,
  index,
  type: EntryType.EntryConfChange,
  data: ConfChange.encode(change),
});

export const additions = (members: readonly Member[]): Entry[] =>
  members.map((member, i) =>
    changeEntry(confChange(ConfChangeType.ConfChangeAddNode, member.id, hostOfMember(member)), 1, i + 1),
  );

const requests = new WeakMap<Uint8Array, Request>();

export function requestOf({ type, data }: Entry): Request | undefined {
  if (type !== EntryType.EntryNormal || !data?.length) return undefined;
  return requests.getOrInsertComputed(data, () => JSON.parse(Buffer.from(data).toString()));
}

export function writeOf(entry: Entry): number | undefined {
  const request = requestOf(entry);
  return request?.type === "put" ? request.write : undefined;
}

function withChange(db: Database, { type, nodeId, context }: ConfChange): Database | undefined {
  const known = db.members.find(({ id }) => id === nodeId);
  const others = db.members.filter((member) => member !== known);
  if (type === ConfChangeType.ConfChangeRemoveNode)
    return known && { ...db, members: others, removed: [...db.removed, nodeId] };
  if (db.removed.includes(nodeId) || (known && !known.isLearner)) return undefined;
  const isLearner = type === ConfChangeType.ConfChangeAddLearnerNode;
  const member = known ? { ...known, isLearner } : memberAt(Buffer.from(context ?? []).toString(), nodeId, isLearner);
  return { ...db, members: [...others, member].sort((a, b) => Number(a.id - b.id)) };
}

/** @param onChange gets each change of the members, with the ID 0 if it was rejected */
export function applied(before: Database, entry: Entry, onChange?: (change: ConfChange) => void): Database {
  const db = { ...before, index: entry.index, term: entry.term };
  if (entry.type === EntryType.EntryConfChange) {
    const change = ConfChange.decode(entry.data ?? new Uint8Array());
    const changed = withChange(db, change);
    onChange?.(changed ? change : { ...change, nodeId: 0n });
    return changed ?? db;
  }

  const request = requestOf(entry);
  if (request?.type === "alarm") return { ...db, accused: request.id === undefined ? undefined : BigInt(request.id) };
  if (request?.type === "put") {
    const revision = db.revision + 1;
    return { ...db, revision, rows: [...db.rows, { revision, write: request.write }] };
  }
  if (!request) return db;
  const published = { name: request.name, clientUrls: [`http://${request.name}:2379`] };
  return {
    ...db,
    members: db.members.map((each) => (String(each.id) === request.id ? { ...each, ...published } : each)),
  };
}

export const lastIndexOf = ({ entries, snapshot }: Disk): number => entries.at(-1)?.index ?? snapshot.index;
export const lastTermOf = ({ entries, snapshot }: Disk): number => entries.at(-1)?.term ?? snapshot.term;
export const provenIndexOf = ({ commit, db, isDamaged }: Disk): number => Math.max(commit, isDamaged ? 0 : db.index);

/** Returns the database after the entries of the WAL up to an index. */
export const replayed = ({ db, entries }: Disk, upTo: number): Database =>
  entries.filter(({ index }) => index > db.index && index <= upTo).reduce((each, entry) => applied(each, entry), db);

function confStateOf({ members }: Database): ConfState {
  const idsOf = (areLearners: boolean): bigint[] =>
    members.filter(({ isLearner }) => isLearner === areLearners).map(({ id }) => id);
  return { ...emptyConfState(), voters: idsOf(false), learners: idsOf(true) };
}

/** The database that goes with each raft snapshot in a message. */
const sentDatabases = new WeakMap<Message, Database>();

export class Etcd {
  readonly disk: Disk;
  readonly node: RawNode;
  /** etcd answers no client before its cluster has stored its name. */
  isReady = false;
  /** The writes that it has applied since the last call of `takeApplied`. */
  #applied: number[] = [];
  readonly #storage = new MemoryStorage();
  readonly #publication: Request;
  #publishedUnder = "";

  constructor(disk: Disk, name: string, random: Random) {
    this.disk = disk;
    this.#publication = { type: "publish", id: String(disk.memberId), name, nonce: random.below(2 ** 30) };
    const { snapshot, entries, term, vote, db, memberId: id } = disk;
    const storage = this.#storage;
    const confState = confStateOf(db);
    if (snapshot.index > 0) storage.applySnapshot({ data: undefined, metadata: { ...snapshot, confState } });
    storage.append(entries.filter(({ index }) => index > snapshot.index));
    storage.setHardState({ term, vote, commit: provenIndexOf(disk) });
    // etcd replays the changes of the members from its last snapshot, which gives those of the database.
    storage.initialState = () => ({ hardState: { term, vote, commit: provenIndexOf(disk) }, confState });
    this.node = new RawNode({
      id,
      storage,
      applied: db.index,
      electionTicks: ELECTION_TICKS,
      heartbeatTicks: 1,
      messageBytesMax: 2 ** 20,
      inflightMessagesMax: 256,
      checkQuorum: true,
      preVote: true,
      logger: silentLogger,
      random,
    });
  }

  get isLeader(): boolean {
    return this.node.lead === this.disk.memberId;
  }

  propose(request: Request): void {
    const data = Buffer.from(JSON.stringify(request));
    requests.set(data, request);
    this.node.propose(data);
  }

  takeApplied(): number[] {
    return this.#applied.splice(0);
  }

  receive(message: Message): void {
    const db = sentDatabases.get(message);
    this.node.step(message);
    if (db) this.#incoming = db;
  }

  #incoming: Database | undefined;

  /** Writes and applies what raft has ready, and returns its messages. @throws if raft finds its state impossible */
  work(): Message[] {
    const { disk, node } = this;
    const leadership = `${node.lead}/${node.term}`;
    if (!this.isReady && node.lead !== 0n && this.#publishedUnder !== leadership) {
      this.#publishedUnder = leadership;
      this.propose(this.#publication);
    }
    if (!node.hasReady()) return [];

    const ready = node.ready();
    const { hardState, snapshot, entries } = ready;
    if (snapshot?.metadata && this.#incoming) {
      this.#storage.applySnapshot(snapshot);
      const { index, term } = snapshot.metadata;
      Object.assign(disk, {
        db: this.#incoming,
        snapshot: { index, term },
        entries: [],
        commit: index,
        isFromEmpty: false,
      });
      // Its own publication may be in that snapshot.
      this.#publishedUnder = "";
    }
    if (entries[0]) {
      const from = entries[0].index;
      this.#storage.append(entries);
      disk.entries = [...disk.entries.filter(({ index }) => index < from), ...entries];
    }
    if (hardState) Object.assign(disk, { term: hardState.term, vote: hardState.vote });
    if (ready.mustSync) this.syncCommit();
    for (const entry of ready.committedEntries) this.#apply(entry);
    node.advance(ready);
    return [...ready.messages, ...ready.messagesAfterAppend].map((message) => this.#withDatabase(message));
  }

  syncCommit(): void {
    this.disk.commit = Math.min(this.node.basicStatus().commit, lastIndexOf(this.disk));
  }

  #apply(entry: Entry): void {
    this.disk.db = applied(this.disk.db, entry, (change) => this.node.applyConfChange(change));
    const request = requestOf(entry);
    if (request?.type === "put") this.#applied.push(request.write);
    if (request === this.#publication) this.isReady = true;
  }

  /** etcd sends the database that it has now, and not that of its last raft snapshot. */
  #withDatabase(message: Message): Message {
    if (!message.snapshot?.metadata?.index) return message;
    const { db } = this.disk;
    message.snapshot = { data: undefined, metadata: { index: db.index, term: db.term, confState: confStateOf(db) } };
    sentDatabases.set(message, db);
    return message;
  }

  /** Takes a raft snapshot, and drops the entries before it, apart from the last few of the WAL. */
  purge(): void {
    const { disk } = this;
    const { index, term } = disk.db;
    if (index <= disk.snapshot.index) return;
    this.#storage.createSnapshot(index, confStateOf(disk.db), undefined);
    this.#storage.compact(index);
    this.syncCommit();
    Object.assign(disk, {
      snapshot: { index, term },
      entries: disk.entries.filter((each) => each.index > index - 2),
      isFromEmpty: false,
    });
  }
}
