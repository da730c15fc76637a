/** Asks an endpoint which cluster it belongs to. That needs neither a login nor a quorum. */
import type { ClientUnaryCall } from "@grpc/grpc-js";
import type { MethodOf } from "../client.ts";
import type { Connection, Grpc } from "../connection.ts";
import type { Status } from "../health.ts";
import { Cluster, Code, Maintenance, type Member, Watch, type WatchResponse } from "../wire/index.ts";
import { outcomeOf, retryPolicy } from "../wire/internal.ts";

/** What an endpoint says about its cluster. With authentication, etcd may tell only the ID and whether it has a leader. */
export interface Identity {
  /** 0 if the endpoint does not tell, as a gRPC proxy in front of a cluster with authentication. */
  readonly clusterId: bigint;
  readonly hasLeader: boolean;
  /** The endpoint has told its progress, but has refused a watch without a login. */
  readonly refusesWatch?: boolean | undefined;
  readonly progress?: { readonly revision: number; readonly logIndex: number } | undefined;
  readonly members?: readonly Pick<Member, "id" | "clientUrls">[] | undefined;
}

interface Reply<Response> {
  readonly response?: Response | undefined;
  readonly error?: Status | undefined;
}

const serialize = (bytes: Uint8Array): Buffer => Buffer.from(bytes);

/**
 * Returns undefined if the endpoint has not answered. Never rejects.
 * @param hasLogin whether to expect authentication, which may leave only a watch to tell the ID
 */
export async function askIdentity(
  grpc: Grpc,
  connection: Connection,
  signal: AbortSignal,
  hasLogin: boolean,
): Promise<Identity | undefined> {
  const supervise = (call: ClientUnaryCall): void => {
    connection.count(call, "short");
    signal.addEventListener("abort", () => call.cancel());
  };
  const ask = <Response>({ path, response }: MethodOf<never, Response>, metadata: InstanceType<Grpc["Metadata"]>) =>
    new Promise<Reply<Response>>((resolve) => {
      const onEnd = (error: Status | null, answer?: Response): void =>
        resolve(error ? { error } : { response: answer });
      supervise(connection.grpc.makeUnaryRequest(path, serialize, response.decode, new Uint8Array(0), metadata, onEnd));
    });
  /** The refusal of a watch is the only one that comes with a header. */
  const askWatch = () =>
    new Promise<Reply<WatchResponse>>((resolve) => {
      const { path, request, response } = Watch.methods.watch;
      const call = connection.grpc.makeBidiStreamRequest(path, serialize, response.decode);
      supervise(call);
      call.on("error", (error: Status) => resolve({ error })).on("end", () => resolve({}));
      call.once("data", (answer) => {
        resolve({ response: answer });
        call.cancel();
      });
      call.write(request.encode({ requestUnion: { kind: "createRequest", value: { key: Uint8Array.of(0) } } }));
    });

  try {
    const needsLeader = new grpc.Metadata();
    needsLeader.set("hasleader", "true");
    const [status, list, earlyWatch] = await Promise.all([
      ask(Maintenance.methods.status, new grpc.Metadata()),
      ask(Cluster.methods.memberList, needsLeader),
      hasLogin ? askWatch() : undefined,
    ]);
    if (isLost(status) || signal.aborted) return undefined;
    const known = status.response?.header ?? list.response?.header;
    const watch = known ? {} : (earlyWatch ?? (await askWatch()));
    if (isLost(watch)) return undefined;

    const header = known ?? watch.response?.header;
    const members = list.response?.members;
    const isLeaderless = list.error !== undefined && retryPolicy.refusalOf(list.error) === "leaderless";
    return {
      clusterId: header?.clusterId ?? 0n,
      hasLeader: status.response ? status.response.leader !== 0n : !isLeaderless,
      refusesWatch: earlyWatch?.response?.canceled,
      progress: status.response && { revision: header?.revision ?? 0, logIndex: status.response.raftIndex },
      // A gRPC proxy lists itself instead of the members. It has no ID, nor have the headers that it makes up.
      members: members?.some(({ id }) => id !== 0n && id === header?.memberId) ? members : undefined,
    };
  } catch {
    // The connection has been closed meanwhile.
    return undefined;
  }
}

/**
 * Returns whether the endpoint's cluster has a leader at this moment. A member's status does not tell, because it names
 * a leader for up to two election timeouts after that has stopped. Never rejects.
 */
export function confirmLeader(grpc: Grpc, connection: Connection, signal: AbortSignal): Promise<boolean> {
  return new Promise<boolean>((resolve) => {
    const { path, request, response } = Cluster.methods.memberList;
    const needsLeader = new grpc.Metadata();
    needsLeader.set("hasleader", "true");
    // A member that asks for a login has at least passed the check for a leader.
    const onEnd = (error: Status | null): void =>
      resolve(!error || !(retryPolicy.refusalOf(error) || isLost({ error })));
    const body = request.encode({ linearizable: true });
    const call = connection.grpc.makeUnaryRequest(path, serialize, response.decode, body, needsLeader, onEnd);
    connection.count(call, "short");
    signal.addEventListener("abort", () => call.cancel());
  }).catch(() => false);
}

function isLost({ error }: Reply<unknown>): boolean {
  if (!error || retryPolicy.refusalOf(error)) return false;
  return error.code === Code.Canceled || outcomeOf(error) !== undefined;
}

const hasAuth = ({ progress, refusesWatch }: Identity): boolean => progress === undefined || refusesWatch === true;

export function isSameCluster(a: Identity, b: Identity): boolean {
  if (a.clusterId === 0n || b.clusterId === 0n) return hasAuth(a) === hasAuth(b);
  // The same restore or --force-new-cluster on two machines makes two clusters of one member with equal IDs.
  const [first, second] = [soleMemberOf(a), soleMemberOf(b)];
  return a.clusterId === b.clusterId && (first === undefined || second === undefined || first === second);
}

const soleMemberOf = ({ members }: Identity): string | undefined =>
  members?.length === 1 ? `${members[0]?.id} ${members[0]?.clientUrls}` : undefined;
