/** v3election service: leader election among clients. Compatible with the elections of the client library. */
import {
  DeleteRangeRequest,
  Election,
  EtcdError,
  EventType,
  type KeyValue,
  type LeaderKey,
  LeaderResponse,
  PutRequest,
  type ResponseHeader,
  TxnRequest,
} from "@etcd-ts/client/wire";
import { prefixEnd } from "../../lib/bytes.ts";
import { SharedMessage, type ServiceRegistration, serve } from "../../rpc/index.ts";
import { type ApiDeps, callerOf } from "./context.ts";
import { chargeWaitingCall, createdAt, LocalClient, prefixOf } from "./local-client.ts";

/** Returns a transaction that changes the value of a leader key, or deletes it, if its owner is still the leader. */
export function ifStillLeader(
  leader: Pick<LeaderKey, "key" | "rev">,
  value: Uint8Array | undefined,
  lease: bigint,
): TxnRequest {
  const { key } = leader;
  return TxnRequest.create({
    compare: [createdAt(key, leader.rev)],
    success: [
      value === undefined
        ? { request: { kind: "requestDeleteRange", value: DeleteRangeRequest.create({ key }) } }
        : { request: { kind: "requestPut", value: PutRequest.create({ key, value, lease }) } },
    ],
  });
}

function requireLeaderKey(leader: LeaderKey | undefined): LeaderKey {
  if (!leader) throw new EtcdError("LeaderFieldMissing");
  return leader;
}

/** Cache of encoded key-value pairs. All observers get the same KeyValue for an event, so it is encoded once. */
const encodedPairs = new WeakMap<KeyValue, Uint8Array>();

function leaderMessage(header: ResponseHeader | undefined, kv: KeyValue): SharedMessage {
  const pair = encodedPairs.get(kv) ?? LeaderResponse.encode({ kv });
  encodedPairs.set(kv, pair);
  return new SharedMessage([LeaderResponse.encode({ header }), pair]);
}

export function electionService({ server, clock }: ApiDeps): ServiceRegistration {
  return serve(Election, {
    async campaign(request, call) {
      chargeWaitingCall(call, request.name.length + request.value.length);
      const turn = await new LocalClient(server, callerOf(call)).takeTurn(request, clock);
      // This candidate's key is deleted if its lease expires; another candidate may then be the leader.
      if (!turn) throw new EtcdError("ElectionNotLeader");
      const { key, createRevision: rev, lease } = turn;
      return { header: turn.queuedHeader, leader: { name: request.name, key, rev, lease } };
    },
    async proclaim(request, call) {
      const leader = requireLeaderKey(request.leader);
      const client = new LocalClient(server, callerOf(call));
      const lease = await client.session(leader.lease);
      const changed = await client.txn(ifStillLeader(leader, request.value, lease));
      if (!changed.succeeded) throw new EtcdError("ElectionNotLeader");
      return { header: changed.header };
    },
    async leader(request, call) {
      const { header, kvs } = await new LocalClient(server, callerOf(call)).oldest(prefixOf(request.name));
      const [kv] = kvs;
      if (!kv) throw new EtcdError("ElectionNoLeader");
      return { header, kv };
    },
    async observe(requests, out, call) {
      const send = async (message: SharedMessage) => {
        if (!out.write(message)) await out.drained();
      };
      for await (const request of requests) {
        chargeWaitingCall(call, request.name.length);
        const prefix = prefixOf(request.name);
        const client = await new LocalClient(server, callerOf(call)).forObserving(prefix);
        const check = () => client.checkObserver(prefix);
        while (!call.signal.aborted) {
          const now = await client.oldest(prefix);
          let { header } = now;
          let [kv] = now.kvs;
          if (!kv) {
            // There is no leader yet: the first key to be created belongs to the leader.
            for await (const batch of client.watch(
              [{ key: prefix, rangeEnd: prefixEnd(prefix) }],
              now.header?.revision ?? 0,
              check,
            )) {
              kv = batch.events.find((event) => event.type === EventType.Put)?.kv;
              if (!kv) continue;
              header = { ...batch.header, revision: kv.modRevision };
              break;
            }
          }
          if (!kv) continue;
          // This observer has its own copy of the pair, both decoded and encoded.
          const ownBytes = 2 * (kv.key.length + kv.value.length);
          call.chargeMemory?.(ownBytes);
          await send(leaderMessage(header, kv));
          watching: for await (const batch of client.watch([{ key: kv.key }], (header?.revision ?? 0) + 1, check)) {
            for (const event of batch.events) {
              if (event.type === EventType.Delete) break watching;
              if (event.kv) await send(leaderMessage(batch.header, event.kv));
            }
          }
          call.chargeMemory?.(-ownBytes);
        }
      }
    },
    async resign(request, call) {
      const leader = requireLeaderKey(request.leader);
      const client = new LocalClient(server, callerOf(call));
      const lease = await client.session(leader.lease);
      const { header } = await client.txn(ifStillLeader(leader, undefined, lease));
      return { header };
    },
  });
}
