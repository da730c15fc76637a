/**
 * Keeps the calls of one client away from other clusters than the chosen one. Each socket is asked for its cluster
 * before its first call, because another etcd can take a member's address at any time, but not its open connection.
 */
import type { Socket } from "node:net";
import type { Connection, Grpc } from "../connection.ts";
import { IDENTITY_REFRESH_MS, PROBE_TIMEOUT_MS, REFUSED_PAUSE_MS } from "../limits.ts";
import { onSilence } from "../silence.ts";
import type { ClusterChoice } from "./choice.ts";
import { askIdentity, confirmLeader, type Identity } from "./identity.ts";
import type { View } from "./verdict.ts";

/** What is known about the other end of a socket. */
interface Peer {
  identity?: Identity | undefined;
  /** Whether the last question has had no answer. */
  isSilent?: boolean;
  question?: AbortController | undefined;
  endedMs: number;
  /** Whether it has been asked to confirm its leader, and has neither done so nor answered a question since. */
  isConfirming?: boolean;
}

export class ClusterGate {
  readonly #grpc: Grpc;
  readonly #choice: ClusterChoice;
  readonly #hasLogin: boolean;
  readonly #peers = new WeakMap<Socket, Peer>();
  readonly #questions = new Set<AbortController>();
  /** For a job with one endpoint: the first socket to each address, which is not asked. */
  readonly #firstSockets = new Map<string, Socket | undefined>();
  /** The latest answer of each endpoint. */
  readonly #latest = new Map<string, Identity>();
  /** Endpoints that have passed a call on to another cluster. They may do so again, whatever they answer. */
  readonly #unreliable = new Map<string, Identity>();
  /** The connections of the latest review. */
  #reviewed: readonly Connection[] = [];
  #next: { readonly promise: Promise<void>; readonly resolve: () => void } | undefined;

  constructor(grpc: Grpc, choice: ClusterChoice, hasLogin: boolean) {
    this.#grpc = grpc;
    this.#choice = choice;
    this.#hasLogin = hasLogin;
  }

  get #isUndecided(): boolean {
    return this.#choice.options.hasSeveral && this.#choice.cluster === undefined;
  }

  /**
   * Lets the answers of all endpoints decide, unless the choice is final. Returns whether calls may be sent.
   * @throws OtherClusterError if waiting cannot help
   */
  review(connections: () => readonly Connection[], deadlineMs: number): boolean {
    const { follows } = this.#choice.options;
    if (!this.#isUndecided && !follows) return true;

    const all = connections();
    this.#reviewed = all;
    const { READY, TRANSIENT_FAILURE } = this.#grpc.connectivityState;
    const states = all.map(({ grpc }) => grpc.getChannel().getConnectivityState(true));
    // Who has a leader matters only while there is a dispute.
    const isDisputed = this.#viewsOf(all).some(({ identity }) => identity && !this.#choice.has(identity));
    const peers = all.map((each, i) => (states[i] === READY ? this.#ask(each, isDisputed) : undefined));
    const isComplete = peers.every((peer, i) => peer?.identity || peer?.isSilent || states[i] === TRANSIENT_FAILURE);
    const views = this.#viewsOf(all);
    const hasCluster = this.#choice.review(views, { isComplete, leftMs: deadlineMs - Date.now() });
    if (isDisputed) this.#ruleOutOthers();
    if (hasCluster) return true;

    const isTie = isComplete && views.filter(({ identity }) => identity).length > 1;
    if (isTie && !follows) throw this.#choice.refusal(views);
    return false;
  }

  /** Rules out the other clusters that have answered, once the chosen one confirms that it still has a leader. */
  #ruleOutOthers(): void {
    if (!this.#choice.options.follows) return;
    const identities = this.#viewsOf(this.#reviewed).map(({ identity }) => identity);
    const others = identities.flatMap((each) => (each && this.#choice.mayFollow(each) ? [each] : []));
    if (others.length === 0) return;

    for (const [i, connection] of this.#reviewed.entries()) {
      const own = identities[i];
      const peer = connection.socket && this.#peers.get(connection.socket);
      if (!own?.hasLeader || !this.#choice.has(own) || !peer || peer.isConfirming) continue;

      peer.isConfirming = true;
      const question = new AbortController();
      this.#questions.add(question);
      void confirmLeader(this.#grpc, connection, question.signal).then((hasLeader) => {
        this.#questions.delete(question);
        if (!hasLeader) return;
        peer.isConfirming = false;
        this.#choice.ruleOut(others, own);
      });
    }
  }

  #viewsOf(connections: readonly Connection[]): View[] {
    return connections.map(({ endpoint, socket, state }) => {
      const peer = socket && state === this.#grpc.connectivityState.READY ? this.#peers.get(socket) : undefined;
      return { endpoint, identity: this.#unreliable.get(endpoint) ?? (peer?.isSilent ? undefined : peer?.identity) };
    });
  }

  /** Returns whether a call may use this connection, which is ready. If that is not known yet, finds out. */
  admits(connection: Connection): boolean {
    const { endpoint, socket } = connection;
    if (this.#unreliable.has(endpoint)) return false;
    if (!this.#choice.options.hasSeveral) {
      if (!this.#firstSockets.has(endpoint)) this.#firstSockets.set(endpoint, socket);
      if (this.#firstSockets.get(endpoint) === socket || !this.#choice.cluster) return true;
    }
    const identity = this.#ask(connection, false)?.identity;
    if (!identity) return false;
    if (!this.#choice.options.follows && this.#choice.options.hasSeveral) this.#choice.warnOfStray(endpoint, identity);
    return this.#choice.has(identity);
  }

  /** Returns whether the endpoint belonged to another cluster when it last answered. */
  isStray(endpoint: string): boolean {
    const identity = this.#unreliable.get(endpoint) ?? this.#latest.get(endpoint);
    return identity !== undefined && !this.#choice.has(identity);
  }

  /**
   * Called if a call has found no connection among these.
   * @throws OtherClusterError if another cluster is the reason, and the call should wait no longer
   */
  checkWait(connections: readonly Connection[], isLate: boolean): void {
    const views = this.#viewsOf(connections);
    const strays = views.filter(({ identity }) => identity && !this.#choice.has(identity));
    const isHopeless = strays.length === views.length && !this.#isUndecided && !this.#choice.options.follows;
    if (strays.length > 0 && (isLate || isHopeless)) throw this.#choice.refusal(views);
  }

  /** Returns whether a response is from the chosen cluster. A proxy can change its cluster within one connection. */
  accepts({ endpoint, socket }: Connection, clusterId: bigint): boolean {
    if (clusterId === 0n) return true;
    if (!this.#choice.cluster) this.#choice.assume(clusterId);
    const chosen = this.#choice.cluster?.clusterId;
    if (chosen === clusterId || chosen === 0n) return true;

    if (!this.#choice.options.follows) this.#unreliable.set(endpoint, { clusterId, hasLeader: true });
    else if (socket) this.#peers.delete(socket);
    return false;
  }

  #ask(connection: Connection, wantsFresh: boolean): Peer | undefined {
    const { socket, endpoint } = connection;
    if (!socket) return undefined;
    const peer = this.#peers.get(socket) ?? { endedMs: Number.NEGATIVE_INFINITY };
    this.#peers.set(socket, peer);
    if (peer.question || (peer.identity && !peer.isSilent && !wantsFresh)) return peer;
    if (performance.now() - peer.endedMs < (peer.identity ? IDENTITY_REFRESH_MS : REFUSED_PAUSE_MS)) return peer;

    const question = new AbortController();
    peer.question = question;
    this.#questions.add(question);
    const silence = onSilence(
      PROBE_TIMEOUT_MS,
      () => socket.bytesRead,
      () => question.abort(),
    );
    void askIdentity(this.#grpc, connection, question.signal, this.#hasLogin).then((identity) => {
      clearInterval(silence);
      this.#questions.delete(question);
      peer.question = undefined;
      peer.endedMs = performance.now();
      peer.isSilent = identity === undefined;
      peer.identity = identity ?? peer.identity;
      if (identity) {
        this.#latest.set(endpoint, identity);
        peer.isConfirming = false;
        this.#ruleOutOthers();
      }
      this.#next?.resolve();
    });
    return peer;
  }

  /** Resolves when it is worth looking again: after an answer, or after a moment, because a wait may have ended. */
  nextLook(): Promise<void> {
    if (this.#next) return this.#next.promise;
    let resolve = (): void => {};
    const promise = new Promise<void>((done) => {
      const timer = setTimeout(() => resolve(), REFUSED_PAUSE_MS);
      resolve = () => {
        clearTimeout(timer);
        this.#next = undefined;
        done();
      };
    });
    this.#next = { promise, resolve };
    return promise;
  }

  close(): void {
    this.#reviewed = [];
    for (const question of this.#questions) question.abort();
    this.#next?.resolve();
  }
}
