/** Thousands of valid requests at once, on many connections or streams, whose responses are never read. */
import {
  LeaseKeepAliveRequest,
  LeaseTimeToLiveRequest,
  RangeRequest,
  WatchCreateRequest,
  WatchRequest,
} from "@etcd-ts/client/wire";
import { framed } from "../../harness/raw-grpc.ts";
import { type Attack, type Attacker, BIG_KEY, STORED_LEASE, stored } from "../attacker.ts";

const EMPTY = new Uint8Array(0);
const HOLD_MAX_MS = 1_000;

interface Flood {
  readonly method: string;
  readonly connections: number;
  /** Calls per connection. */
  readonly calls: number;
  /** Request messages of each call. */
  readonly messages: readonly Uint8Array[];
}

const watch = WatchRequest.encode({
  requestUnion: { kind: "createRequest", value: WatchCreateRequest.create(stored) },
});
const progress = WatchRequest.encode({ requestUnion: { kind: "progressRequest", value: {} } });
const times = (count: number, message: Uint8Array): Uint8Array[] => Array(count).fill(message);

const FLOODS: readonly Flood[] = [
  { method: "KV/Range", connections: 20, calls: 200, messages: [RangeRequest.encode({ key: stored.key })] },
  { method: "KV/Range", connections: 1, calls: 1_000, messages: [RangeRequest.encode({ key: Buffer.from(BIG_KEY) })] },
  { method: "Maintenance/Status", connections: 20, calls: 200, messages: [EMPTY] },
  { method: "Cluster/MemberList", connections: 20, calls: 200, messages: [EMPTY] },
  { method: "Lease/LeaseLeases", connections: 4, calls: 200, messages: [EMPTY] },
  {
    method: "Lease/LeaseTimeToLive",
    connections: 2,
    calls: 100,
    messages: [LeaseTimeToLiveRequest.encode({ id: STORED_LEASE, keys: true })],
  },
  {
    method: "Lease/LeaseKeepAlive",
    connections: 2,
    calls: 200,
    messages: times(200, LeaseKeepAliveRequest.encode({})),
  },
  { method: "Watch/Watch", connections: 2, calls: 100, messages: times(100, watch) },
  { method: "Watch/Watch", connections: 1, calls: 1, messages: [...times(10_000, watch), ...times(10_000, progress)] },
];

async function run(attacker: Attacker): Promise<void> {
  const { method, connections, calls, messages } = FLOODS[attacker.seed % FLOODS.length] as Flood;
  const body = Buffer.concat(messages.map(framed));
  const sessions = await Promise.all(
    Array.from({ length: connections }, () => attacker.session(attacker.port("client"))),
  );
  for (const session of sessions) {
    for (let n = 0; n < calls; n++)
      attacker.call(session, `/etcdserverpb.${method}`, attacker.target.guestToken).end(body);
  }
  await attacker.wait(HOLD_MAX_MS);
}

export const floods: Attack = {
  about: "thousands of valid calls and stream messages at once, whose responses are not read",
  cases: FLOODS.length,
  parallel: 1,
  run,
};
