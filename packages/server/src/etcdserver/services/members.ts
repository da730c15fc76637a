// Requests of the Cluster service: the member list and its changes.
import {
  type ErrorKind,
  EtcdError,
  type MemberAddRequest,
  type MemberAddResponse,
  type MemberListRequest,
  type MemberListResponse,
  type MemberPromoteRequest,
  type MemberPromoteResponse,
  type MemberRemoveRequest,
  type MemberRemoveResponse,
  type MemberUpdateRequest,
  type MemberUpdateResponse,
} from "@etcd-ts/client/wire";
import { hexId } from "../../lib/bytes.ts";
import { quorumOf } from "../../lib/quorum.ts";
import { type Cluster, computeMemberId, encodeConfChangeContext, type Member } from "../../membership/index.ts";
import { ConfChangeType, ConfChangeTypeInfo } from "../../pb/raftpb.ts";
import type { RequestContext } from "../api-types.ts";
import { HEALTHY_PERIOD_MS, LEARNER_READY_PORTION } from "../limits.ts";
import type { Access } from "../access.ts";
import type { Headers } from "../headers.ts";
import type { Leadership } from "../consensus/leadership.ts";
import type { Proposals } from "../consensus/proposals.ts";
import type { Reads } from "./reads.ts";
import type { Transport } from "../transport.ts";
import type { Environment } from "../environment.ts";

/** Refusals by the leader that a retry would not change. */
const finalRefusals: ReadonlySet<ErrorKind> = new Set([
  "LearnerNotReady",
  "MemberNotFound",
  "MemberNotLearner",
  "MemberNotEnoughStarted",
  "Stopped",
]);

const BREAKS_QUORUM = "local member has not been connected to all peers, reconfigure breaks active quorum";

export interface MembersDeps {
  readonly access: Access;
  readonly headers: Headers;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly transport: Transport;
  readonly env: Environment;
  readonly cluster: Cluster;
}

export class Members {
  readonly #deps: MembersDeps;

  constructor(deps: MembersDeps) {
    this.#deps = deps;
  }

  async list(request: MemberListRequest, ctx: RequestContext): Promise<MemberListResponse> {
    const { access, cluster, reads } = this.#deps;
    if (request.linearizable) await reads.linearizable(ctx);
    await access.requireUser(ctx);
    return this.#response(cluster.members());
  }

  async add({ isLearner, peerUrls }: MemberAddRequest, ctx: RequestContext): Promise<MemberAddResponse> {
    const { clock, config } = this.#deps.env;
    await this.#deps.access.requireAdmin(ctx);
    const seconds = Math.floor(clock.nowMs() / 1000);
    // A refused learner must not share its ID with a voter that is added in the same second: log replay after a
    // restart would find that ID among the members and treat the learner as accepted.
    const id = computeMemberId(peerUrls, isLearner ? { token: `learner ${seconds}` } : { addedAtSeconds: seconds });
    if (config.strictReconfigCheck) this.#checkAddition(id, isLearner);
    const member: Member = { id, name: "", peerUrls, clientUrls: [], isLearner };
    const members = await this.#change(
      isLearner ? ConfChangeType.ConfChangeAddLearnerNode : ConfChangeType.ConfChangeAddNode,
      id,
      encodeConfChangeContext({ member, isPromote: false }),
      ctx,
    );
    return { ...this.#response(members), member: wireMember(member) };
  }

  #checkAddition(id: bigint, isLearner: boolean): void {
    const { cluster, leadership } = this.#deps;
    const fields = { "requested-member-add": hexId(id) };
    if (!isLearner && !cluster.isReadyToAddVotingMember()) {
      throw this.#refusal("MemberNotEnoughStarted", "member add request; not enough healthy members", fields);
    }
    // The connected voters must be a quorum even while the new member is down. A single voter is exempt, as it could
    // never add a member otherwise. Applies to learners too, as in etcd.
    const voters = cluster.votingMembers().length;
    const quorum = voters === 1 ? 1 : quorumOf(voters + 1);
    if (leadership.connectedVoters(this.#deps.env.clock.monotonicMs() - HEALTHY_PERIOD_MS) < quorum) {
      throw this.#refusal("Unhealthy", `member add request; ${BREAKS_QUORUM}`, fields);
    }
  }

  async remove({ id }: MemberRemoveRequest, ctx: RequestContext): Promise<MemberRemoveResponse> {
    const { access, cluster } = this.#deps;
    await access.requireAdmin(ctx);
    const member = cluster.member(id);
    if (this.#deps.env.config.strictReconfigCheck && member && !member.isLearner) this.#checkRemoval(id);
    return this.#response(await this.#change(ConfChangeType.ConfChangeRemoveNode, id, undefined, ctx));
  }

  #checkRemoval(id: bigint): void {
    const { cluster, leadership, transport } = this.#deps;
    if (!cluster.isReadyToRemoveVotingMember(id)) {
      throw this.#refusal("MemberNotEnoughStarted", "member remove request; not enough healthy members", {
        "requested-member-remove-id": hexId(id),
      });
    }
    // Removing an unreachable member does not reduce the number of connected voters.
    if (id !== cluster.localId && transport.activeSinceMs(id) === undefined) return;
    const voters = cluster.votingMembers().length;
    const active = leadership.connectedVoters(this.#deps.env.clock.monotonicMs() - HEALTHY_PERIOD_MS);
    if (active - 1 < quorumOf(voters - 1)) {
      throw this.#refusal("Unhealthy", `member remove request; ${BREAKS_QUORUM}`, {
        "requested-member-remove": hexId(id),
        "active-peers": active,
      });
    }
  }

  async update({ id, peerUrls }: MemberUpdateRequest, ctx: RequestContext): Promise<MemberUpdateResponse> {
    const { access, cluster } = this.#deps;
    await access.requireAdmin(ctx);
    const isLearner = cluster.member(id)?.isLearner ?? false;
    const member: Member = { id, name: "", peerUrls, clientUrls: [], isLearner };
    const context = encodeConfChangeContext({ member, isPromote: false });
    return this.#response(await this.#change(ConfChangeType.ConfChangeUpdateNode, id, context, ctx));
  }

  async promote({ id }: MemberPromoteRequest, ctx: RequestContext): Promise<MemberPromoteResponse> {
    const { access, leadership, transport } = this.#deps;
    await access.requireAdmin(ctx);
    if (leadership.isLocal) return this.#response(await this.#promoteAsLeader(id, ctx));
    const retryUnlessFinal = (error: unknown): undefined => {
      if (ctx.signal?.aborted || (error instanceof EtcdError && finalRefusals.has(error.kind))) throw error;
      // The member may no longer be the leader.
      return undefined;
    };
    const members = await leadership.ask(
      {
        kind: "promotion",
        serve: () => this.#promoteAsLeader(id, ctx).catch(retryUnlessFinal),
        forward: (leaderId, signal) =>
          transport.promoteMember(leaderId, id, { signal, token: ctx.token }).catch(retryUnlessFinal),
      },
      ctx,
    );
    return this.#response(members);
  }

  /** Handles a promotion that another member forwarded. `ctx` identifies the original caller. */
  async promoteForPeer(id: bigint, ctx: RequestContext): Promise<readonly Member[]> {
    await this.#deps.access.requireAdmin(ctx);
    return this.#promoteAsLeader(id, ctx);
  }

  /** Only the leader knows the progress of a learner. */
  async #promoteAsLeader(id: bigint, ctx: RequestContext): Promise<readonly Member[]> {
    const { observer } = this.#deps.env;
    if (!this.#deps.leadership.isLocal) throw new EtcdError("NotLeader");
    try {
      const members = await this.#promote(id, ctx);
      observer?.learnerPromoted?.(undefined);
      return members;
    } catch (error) {
      observer?.learnerPromoted?.((error as Error).message);
      throw error;
    }
  }

  async #promote(id: bigint, ctx: RequestContext): Promise<readonly Member[]> {
    const { cluster, leadership } = this.#deps;
    await leadership.waitApplied();
    const progress = leadership.progress();
    const target = progress.get(id);
    if (!target) throw new EtcdError("MemberNotFound");
    const leaderMatch = progress.get(cluster.localId)?.match ?? 0;
    if (target.isLearner && target.match < leaderMatch * LEARNER_READY_PORTION) throw new EtcdError("LearnerNotReady");
    if (this.#deps.env.config.strictReconfigCheck && !cluster.isReadyToPromoteMember()) {
      throw this.#refusal("MemberNotEnoughStarted", "member promote request; not enough healthy members", {
        "requested-member-remove-id": hexId(id),
      });
    }
    const member: Member = { id, name: "", peerUrls: [], clientUrls: [], isLearner: false };
    const context = encodeConfChangeContext({ member, isPromote: true });
    return this.#change(ConfChangeType.ConfChangeAddNode, id, context, ctx);
  }

  /** Returns the members right after the change. */
  async #change(
    type: ConfChangeType,
    nodeId: bigint,
    context: Uint8Array | undefined,
    ctx: RequestContext,
  ): Promise<readonly Member[]> {
    const { cluster, proposals } = this.#deps;
    const { logger } = this.#deps.env;
    const { response } = await proposals.change({ type, nodeId, context }, ctx);
    logger.info("applied a configuration change through raft", {
      "local-member-id": hexId(cluster.localId),
      "raft-conf-change": ConfChangeTypeInfo.nameOf[type] ?? type,
      "raft-conf-change-node-id": hexId(nodeId),
    });
    return response as readonly Member[];
  }

  #refusal(kind: ErrorKind, reason: string, fields: Readonly<Record<string, unknown>>): EtcdError {
    const error = new EtcdError(kind);
    const local = { "local-member-id": hexId(this.#deps.cluster.localId) };
    this.#deps.env.logger.warn(`rejecting ${reason}`, { ...local, ...fields, error });
    return error;
  }

  /** Responses about members carry revision 0. */
  #response(members: readonly Member[]): MemberListResponse {
    return { header: this.#deps.headers.at(0), members: members.map(wireMember) };
  }
}

const wireMember = (member: Member): MemberListResponse["members"][number] => ({
  id: member.id,
  name: member.name,
  peerUrls: [...member.peerUrls],
  clientUrls: [...member.clientUrls],
  isLearner: member.isLearner,
});
