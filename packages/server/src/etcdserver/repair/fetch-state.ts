/** Connects a {@link StateRequest} to the other members, before the member itself runs. */
import { requestTimeoutMs } from "../../config/index.ts";
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { deferred } from "../../lib/wait.ts";
import { decodeConfChangeContext, decodeV2Store, type Member } from "../../membership/index.ts";
import { ConfChange, ConfChangeType, type Entry, EntryType, type HardState, type Snapshot } from "../../pb/raftpb.ts";
import type { SnapStore } from "../../storage/index.ts";
import type { JoinDeps } from "../bootstrap/join.ts";
import { WAITING_MESSAGES_MAX } from "../limits.ts";
import { checkPeerMessage } from "../consensus/peer-message.ts";
import { ReceivedDatabases } from "../snapshots/received-databases.ts";
import type { Transport, TransportSink } from "../transport.ts";
import { type LeaderState, StateRequest, type StateRequestDeps } from "./state-request.ts";
import { MemberRemovedError } from "../member-removed.ts";

export interface RepairPeers {
  readonly remote: Pick<JoinDeps["remote"], "members">;
  /** Returns a transport that serves the peer ports until it is stopped. */
  connect(link: {
    readonly memberId: bigint;
    readonly clusterId: bigint;
    readonly sink: TransportSink;
    readonly received: ReceivedDatabases;
  }): Promise<Pick<Transport, "activeSinceMs" | "addPeer" | "send" | "stop" | "updatePeer">>;
}

interface FetchDeps extends Omit<StateRequestDeps, "send" | "activeVoters"> {
  readonly clusterId: bigint;
  readonly snaps: SnapStore;
  readonly peers: RepairPeers;
  /** The other members according to the log. */
  readonly others: readonly Member[];
}

/** Returns the members after a snapshot and its entries. Changes that apply would refuse are included. */
export function membersOfLog(snapshot: Snapshot | undefined, entries: readonly Entry[]): Member[] {
  const members = new Map(snapshot?.data ? decodeV2Store(snapshot.data).members : []);
  for (const { type, data } of entries) {
    if (type !== EntryType.EntryConfChange) continue;
    const change = ConfChange.decode(data ?? EMPTY_BYTES);
    if (change.type === ConfChangeType.ConfChangeRemoveNode) {
      members.delete(change.nodeId);
      continue;
    }
    const { member, isPromote } = decodeConfChangeContext(change.context ?? EMPTY_BYTES);
    const known = members.get(change.nodeId);
    if (change.type === ConfChangeType.ConfChangeUpdateNode) {
      if (known) members.set(known.id, { ...known, peerUrls: member.peerUrls });
    } else if (!isPromote) members.set(member.id, known ?? member);
    else if (known) members.set(known.id, { ...known, isLearner: false });
  }
  return [...members.values()];
}

/** Waits for as long as it takes. Resolves with the state, and with the term and vote that the log has by then. */
export async function fetchState(deps: FetchDeps): Promise<{ state: LeaderState; hardState: HardState }> {
  const { clusterId, memberId, peers } = deps;
  const { clock, config, logger } = deps.env;
  const result = deferred<LeaderState>();
  const stop = new AbortController();
  let { others } = deps;
  let queue: Promise<void> = Promise.resolve();
  let queued = 0;
  const ignore = (): void => {};
  const sink: TransportSink = {
    process: (message, channel) => {
      checkPeerMessage(message, memberId, channel);
      if (queued >= WAITING_MESSAGES_MAX) return;
      queued++;
      const handle = async (): Promise<void> => {
        queued--;
        const state = stop.signal.aborted ? undefined : await request.handle(message);
        if (state) result.resolve(state);
      };
      queue = queue.then(handle).catch(result.reject);
    },
    reportUnreachable: ignore,
    reportSnapshot: ignore,
    heartbeatSent: ignore,
    isRemoved: () => false,
    onRemoved: () => result.reject(new MemberRemovedError()),
  };
  const request = new StateRequest({
    ...deps,
    send: (messages) => transport.send(messages),
    activeVoters: () =>
      others.flatMap(({ id, isLearner }) => (isLearner || transport.activeSinceMs(id) === undefined ? [] : [id])),
  });
  const connecting = peers.connect({ memberId, clusterId, sink, received: new ReceivedDatabases(deps.snaps, false) });
  queue = connecting.then(ignore, ignore);
  const transport = await connecting;
  const addPeers = (): void => {
    for (const { id, peerUrls } of others) transport.addPeer(id, peerUrls);
  };
  /** The leader may have joined or moved after the end of the log. */
  const followMembers = async (): Promise<void> => {
    for (;;) {
      await clock.sleep(requestTimeoutMs(config), stop.signal);
      logger.warn("waiting for a leader to repair the database; if no other member is left, restore a snapshot");
      const current = await peers.remote.members(others.flatMap(({ peerUrls }) => peerUrls));
      if (stop.signal.aborted || current?.clusterId !== clusterId) continue;
      others = current.members.filter(({ id }) => id !== memberId);
      addPeers();
      for (const { id, peerUrls } of others) transport.updatePeer(id, peerUrls);
    }
  };
  let state: LeaderState;
  try {
    addPeers();
    followMembers().catch(result.reject);
    state = await result.promise;
  } finally {
    stop.abort();
    await queue;
    await transport.stop();
  }
  return { state, hardState: request.hardState };
}
