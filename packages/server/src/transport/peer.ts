/**
 * Connection to one remote member.
 *
 * ```
 *   sending:    MsgApp   -> the msgapp stream that the peer has opened to us; without it, the message stream;
 *                           without both, POST /raft, one at a time (append-queue.ts)
 *               others   -> the message stream that the peer has opened to us; without it, POST /raft, four at a time
 *               MsgSnap  -> POST /raft/snapshot, one at a time
 *   receiving:  both streams that we open to the peer, and its POST requests (peer-handler.ts)
 * ```
 *
 * Nothing here blocks on the network. Messages that cannot be sent are dropped, and the peer is reported to raft as
 * unreachable, so that raft probes it before it sends more. A peer is active from its first success to its next failure.
 */
import type http from "node:http";
import { hexId } from "../lib/bytes.ts";
import { RELEASES } from "../lib/releases.ts";
import { parseTimeMs } from "../lib/clock.ts";
import { dialErrorText } from "../lib/go-errors.ts";
import { goDuration, humanBytes } from "../lib/go-format.ts";
import type { LogFields } from "../lib/log.ts";
import { Message, MessageType, MessageTypeInfo } from "../pb/raftpb.ts";
import { AppendQueue } from "./append-queue.ts";
import {
  encodeMessageFrame,
  MessageDecoder,
  MsgAppDecoder,
  MsgAppEncoder,
  messageEncoder,
  STREAM_LABELS,
  type StreamType,
} from "./codec.ts";
import { headerText, requestHeaders, TEXT_CLUSTER_ID_MISMATCH, TEXT_INCOMPATIBLE_VERSION } from "./headers.ts";
import { PeerPool, type PeerRequest, readBody, request, responseOf, startRequest, writeBody } from "./http-client.ts";
import {
  BODY_BYTES_MAX,
  CLOCK_DRIFT_MS,
  DIAL_INTERVAL_MS,
  LINK_HEARTBEATS,
  PIPELINE_REQUESTS_MAX,
  PIPELINE_WAITING_MAX,
  PROBE_INTERVAL_MS,
  SNAPSHOT_ANSWER_TIMEOUT_MS,
  SNAPSHOT_WRITE_TIMEOUT_MS,
  SNAPSHOTS_IN_FLIGHT_MAX,
} from "./limits.ts";
import { Prober } from "./probe.ts";
import { StreamWriter } from "./stream-writer.ts";
import type { TransportDeps } from "./types.ts";
import { UrlPicker } from "./url-picker.ts";

type PeerDeps = Omit<TransportDeps, "saveDatabase">;

interface PeerTarget {
  readonly id: bigint;
  readonly urls: readonly string[];
  /** False for a remote: not a known member, so messages are only sent to it by POST, and no streams are opened. */
  readonly hasStreams: boolean;
}

export class Peer {
  readonly id: bigint;
  picker: UrlPicker;
  /** Undefined while the peer is inactive. */
  activeSinceMs: number | undefined;
  readonly #deps: PeerDeps;
  readonly #hasStreams: boolean;
  readonly #writers: Readonly<Record<StreamType, StreamWriter>>;
  /** Messages of one `send` per stream, which are encoded and written together. */
  readonly #outgoing: Record<StreamType, Message[]> = { message: [], msgapp: [] };
  readonly #waiting: Message[] = [];
  #requests = 0;
  readonly #appends = new AppendQueue((message) => this.#tryPost(message));
  /** Has one more connection than the pipeline, for the appends. */
  readonly #pool = new PeerPool({ maxSockets: PIPELINE_REQUESTS_MAX + 1 });
  #snapshot: Promise<void> | undefined;
  readonly #stopping = new AbortController();
  readonly #loops: Promise<void>[] = [];
  /** The peers to which a snapshot is being sent; shared by all peers. */
  readonly #snapshotTargets: Set<Peer>;

  constructor(deps: PeerDeps, { id, urls, hasStreams }: PeerTarget, snapshotTargets: Set<Peer>) {
    this.#deps = deps;
    this.id = id;
    this.#hasStreams = hasStreams;
    this.#snapshotTargets = snapshotTargets;
    this.picker = new UrlPicker(urls);
    this.#writers = {
      message: new StreamWriter(deps, this, "message"),
      msgapp: new StreamWriter(deps, this, "msgapp"),
    };
    if (!hasStreams) return;
    deps.logger.info("starting remote peer", { "remote-peer-id": hexId(id) });
    for (const type of ["msgapp", "message"] as const) this.#loops.push(this.#runReader(type));
    this.#loops.push(this.#runProbe());
    deps.logger.info("started HTTP pipelining with remote peer", this.#ids());
    for (const _type of ["msgapp", "message"]) {
      deps.logger.info("started stream writer with remote peer", this.#ids());
    }
    deps.logger.info("started remote peer", { "remote-peer-id": hexId(id) });
  }

  #ids(): { readonly "local-member-id": string; readonly "remote-peer-id": string } {
    return { "local-member-id": hexId(this.#deps.identity.memberId), "remote-peer-id": hexId(this.id) };
  }

  /** Returns the settings of a request to this peer, with `headers` added to the usual ones. */
  #request(method: "GET" | "POST", url: string, path: string, headers: Record<string, string> = {}): PeerRequest {
    const { identity, dialTimeoutMs, readTimeoutMs, localAddress, tls } = this.#deps;
    return {
      method,
      url,
      path,
      headers: { ...requestHeaders(identity), ...headers },
      localAddress,
      dialTimeoutMs,
      idleTimeoutMs: readTimeoutMs,
      signal: this.#stopping.signal,
      tls,
    };
  }

  activate(): void {
    if (this.activeSinceMs !== undefined) return;
    this.activeSinceMs = this.#deps.clock.monotonicMs();
    this.#deps.logger.info("peer became active", { "peer-id": hexId(this.id) });
    this.#deps.observer?.peerActive(this.id, true);
  }

  deactivate(action: string, source: string, reason: string): void {
    const { logger } = this.#deps;
    const error = `failed to ${action} ${hexId(this.id)} on ${source} (${reason})`;
    const fields = { "peer-id": hexId(this.id), error };
    if (this.activeSinceMs === undefined) logger.debug("peer deactivated again", fields);
    else logger.warn("peer became inactive (message send to peer failed)", fields);
    this.#markInactive();
  }

  #markInactive(): void {
    if (this.activeSinceMs !== undefined) this.#deps.observer?.peerActive(this.id, false);
    this.activeSinceMs = undefined;
  }

  // Sending

  /** Queues a message for {@link flush}, or sends it immediately if it does not use a stream. */
  queue(message: Message): void {
    if (message.type === MessageType.MsgSnap) {
      this.#sendSnapshot(message);
      return;
    }
    if (message.type === MessageType.MsgApp) this.#queueAppend(message);
    else if (this.#writers.message.isWorking) this.#outgoing.message.push(message);
    else this.#post(message);
  }

  #queueAppend(message: Message): void {
    const type = this.#writers.msgapp.isWorking ? "msgapp" : "message";
    if (this.#writers[type].isWorking) {
      if (!this.#appends.isEmpty) this.#outgoing[type].push(...this.#appends.takeAll());
      this.#outgoing[type].push(message);
    } else if (!this.#appends.push(message)) this.#dropped(message, "pipeline");
  }

  flush(): void {
    for (const type of ["msgapp", "message"] as const) {
      const messages = this.#outgoing[type];
      if (messages.length === 0) continue;
      this.#outgoing[type] = [];
      this.#writers[type].write(messages, (message) => this.#dropped(message, STREAM_LABELS[type]));
    }
  }

  /** Attaches a stream that the peer has opened, replacing an older one. The headers of `response` must be written. */
  attach(type: StreamType, response: http.ServerResponse): void {
    this.#writers[type].attach(response, type === "msgapp" ? new MsgAppEncoder() : messageEncoder);
  }

  heartbeat(): void {
    this.#writers.message.heartbeat();
    this.#writers.msgapp.heartbeat();
  }

  #dropped(message: Message, where: string): void {
    const { sink, logger, observer, identity } = this.#deps;
    sink.reportUnreachable(this.id);
    if (message.type === MessageType.MsgSnap) sink.reportSnapshot(this.id, false);
    logger.warn("dropped internal Raft message since sending buffer is full (overloaded network)", {
      "message-type": MessageTypeInfo.nameOf[message.type] ?? message.type,
      "local-member-id": hexId(identity.memberId),
      from: hexId(message.from),
      "remote-peer-id": hexId(this.id),
      "remote-peer-name": where,
      "remote-peer-active": this.activeSinceMs !== undefined,
    });
    observer?.sendFailed(this.id);
  }

  #post(message: Message): void {
    if (this.#waiting.length >= PIPELINE_WAITING_MAX) {
      this.#dropped(message, "pipeline");
      return;
    }
    this.#waiting.push(message);
    if (this.#requests < PIPELINE_REQUESTS_MAX) void this.#runPipeline();
  }

  async #runPipeline(): Promise<void> {
    this.#requests++;
    for (let message = this.#waiting.shift(); message; message = this.#waiting.shift()) {
      if (this.#stopping.signal.aborted) break;
      await this.#tryPost(message);
    }
    this.#requests--;
  }

  async #tryPost(message: Message): Promise<boolean> {
    try {
      await this.#postOne(message);
      this.activate();
      return true;
    } catch (error) {
      if (this.#stopping.signal.aborted) return false;
      this.deactivate("write", "pipeline", dialErrorText(error));
      this.#deps.sink.reportUnreachable(this.id);
      this.#deps.observer?.sendFailed(this.id);
      return false;
    }
  }

  async #postOne(message: Message): Promise<void> {
    const body = Message.encode(message);
    const url = this.picker.pick();
    try {
      const response = await request({
        ...this.#request("POST", url, "/raft", { "Content-Type": "application/protobuf" }),
        agent: this.#pool.agentFor(url),
        body,
      });
      this.#checkPostResponse(response.status, response.headers, response.body);
    } catch (error) {
      this.picker.unreachable(url);
      throw error;
    }
    this.#deps.observer?.sentBytes(this.id, body.length);
  }

  #checkPostResponse(status: number, headers: http.IncomingHttpHeaders, body: Buffer): void {
    if (status === 204) return;
    const { logger, identity, sink } = this.#deps;
    const text = body.toString("utf8").replace(/\n$/, "");
    if (status === 412 && text === TEXT_INCOMPATIBLE_VERSION) {
      logger.error("request sent was ignored by peer", { "remote-peer-id": hexId(this.id) });
    } else if (status === 412 && text === TEXT_CLUSTER_ID_MISMATCH) {
      logger.error("request sent was ignored due to cluster ID mismatch", {
        "remote-peer-id": hexId(this.id),
        "remote-peer-cluster-id": headerText(headers, "x-etcd-cluster-id"),
        "local-member-cluster-id": hexId(identity.clusterId),
      });
    } else if (status === 403) {
      sink.onRemoved();
      throw new Error("the member has been permanently removed from the cluster");
    }
    throw new Error(status === 412 ? text : `unexpected http status ${status}`);
  }

  // Snapshots

  #sendSnapshot(message: Message): void {
    if (this.#snapshot || this.#snapshotTargets.size >= SNAPSHOTS_IN_FLIGHT_MAX) {
      this.#dropped(message, "snapshot");
      return;
    }
    this.#snapshotTargets.add(this);
    this.#snapshot = this.#runSnapshot(message).finally(() => {
      this.#snapshot = undefined;
      this.#snapshotTargets.delete(this);
    });
  }

  async #runSnapshot(raftMessage: Message): Promise<void> {
    const { sink, logger, observer, clock, identity } = this.#deps;
    const startMs = clock.monotonicMs();
    observer?.snapshotSend.started(this.id);
    const url = this.picker.pick();
    let fields: LogFields = {
      "snapshot-index": raftMessage.snapshot?.metadata.index ?? 0,
      "remote-peer-id": hexId(this.id),
    };
    let ok = false;
    try {
      const snapshot = await this.#deps.openSnapshot(raftMessage);
      let merged: LogFields;
      try {
        const pieces: Uint8Array[] = [];
        const size = encodeMessageFrame(snapshot.message, pieces) + snapshot.totalBytes;
        const sizes = { bytes: size, size: humanBytes(size) };
        fields = { ...fields, "snapshot-index": snapshot.message.snapshot?.metadata.index ?? 0, ...sizes };
        merged = { from: hexId(identity.memberId), to: hexId(this.id), ...sizes };
        logger.info("sending merged snapshot", merged);
        logger.info("sending database snapshot", fields);
        await this.#postSnapshot(url, pieces, snapshot.chunks());
        observer?.sentBytes(this.id, size);
      } finally {
        await snapshot.close();
      }
      ok = true;
      this.activate();
      sink.reportSnapshot(this.id, true);
      logger.info("sent database snapshot", fields);
      logger.info("sent merged snapshot", { ...merged, took: goDuration(clock.monotonicMs() - startMs) });
    } catch (error) {
      if (!this.#stopping.signal.aborted) {
        logger.warn("failed to send database snapshot", { ...fields, error: dialErrorText(error) });
        this.picker.unreachable(url);
        this.deactivate("post", "snapshot", dialErrorText(error));
        sink.reportUnreachable(this.id);
        sink.reportSnapshot(this.id, false);
        observer?.sendFailed(this.id);
      }
    } finally {
      observer?.snapshotSend.ended(this.id, ok, clock.monotonicMs() - startMs);
    }
  }

  async #postSnapshot(url: string, head: readonly Uint8Array[], database: AsyncIterable<Uint8Array>): Promise<void> {
    const post = startRequest({
      ...this.#request("POST", url, "/raft/snapshot", { "Content-Type": "application/octet-stream" }),
      idleTimeoutMs: SNAPSHOT_WRITE_TIMEOUT_MS,
    });
    const answer = responseOf(post);
    // A receiver may refuse before it has read everything: then its response is the reason, not the broken connection.
    answer.catch(() => {});
    const send = async () => {
      for (const piece of head) await writeBody(post, piece);
      for await (const chunk of database) await writeBody(post, chunk);
      post.end();
    };
    const sent = send().then(
      // The receiver responds only after it has made everything durable, and sends no data until then.
      () => void post.socket?.setTimeout(SNAPSHOT_ANSWER_TIMEOUT_MS),
      (error: unknown) => error,
    );
    try {
      const response = await Promise.race([answer, sent.then((error) => (error ? Promise.reject(error) : answer))]);
      const text = await readBody(response, BODY_BYTES_MAX);
      this.#checkPostResponse(response.statusCode ?? 0, response.headers, text);
    } finally {
      post.destroy();
      await sent;
    }
  }

  // Receiving

  async #runReader(type: StreamType): Promise<void> {
    const { clock, logger } = this.#deps;
    const { signal } = this.#stopping;
    const fields = { "stream-reader-type": STREAM_LABELS[type], ...this.#ids() };
    logger.info("started stream reader with remote peer", fields);
    while (!signal.aborted) {
      const dialledAtMs = clock.monotonicMs();
      let stage: "dial" | "read" = "dial";
      try {
        const stream = await this.#dial(type);
        stage = "read";
        this.activate();
        logger.info("established TCP streaming connection with remote peer", fields);
        await this.#receive(type, stream);
      } catch (error) {
        if (signal.aborted) break;
        const reason = dialErrorText(error);
        if (stage === "read")
          logger.warn("lost TCP streaming connection with remote peer", { ...fields, error: reason });
        this.deactivate(stage, STREAM_LABELS[type], reason);
      }
      const waitMs = DIAL_INTERVAL_MS - (clock.monotonicMs() - dialledAtMs);
      await clock.sleep(Math.max(0, waitMs), signal).catch(() => {});
    }
    logger.info("stopped stream reader with remote peer", fields);
  }

  /** Opens a stream on which the peer sends messages. */
  async #dial(type: StreamType): Promise<http.IncomingMessage> {
    const { identity, logger, sink } = this.#deps;
    const url = this.picker.pick();
    try {
      const path = `/raft/stream/${type}/${hexId(identity.memberId)}`;
      const dialled = startRequest(this.#request("GET", url, path, { "X-Raft-To": hexId(this.id) }));
      dialled.end();
      const response = await responseOf(dialled);
      if (response.statusCode === 200) {
        const version = headerText(response.headers, "x-server-version");
        const isEtcd = !RELEASES.some(({ serverVersion }) => serverVersion === version);
        sink.heardRelease?.(this.id, { version, isEtcd, isPresumed: true });
        return response;
      }
      const text = (await readBody(response, BODY_BYTES_MAX)).toString("utf8").replace(/\n$/, "");
      switch (response.statusCode) {
        case 410:
          sink.onRemoved();
          throw new Error("the member has been permanently removed from the cluster");
        case 404:
          throw new Error(`peer ${hexId(this.id)} failed to find local node ${hexId(identity.memberId)}`);
        case 412:
          if (text === TEXT_INCOMPATIBLE_VERSION) {
            logger.warn("request sent was ignored by remote peer due to server version incompatibility", {
              ...this.#ids(),
              error: text,
            });
          } else if (text === TEXT_CLUSTER_ID_MISMATCH) {
            logger.warn("request sent was ignored by remote peer due to cluster ID mismatch", {
              "remote-peer-id": hexId(this.id),
              "remote-peer-cluster-id": headerText(response.headers, "x-etcd-cluster-id"),
              "local-member-id": hexId(identity.memberId),
              "local-member-cluster-id": hexId(identity.clusterId),
              error: text,
            });
          }
          throw new Error(text);
        default:
          throw new Error(`unhandled stream type or http status ${response.statusCode}`);
      }
    } catch (error) {
      this.picker.unreachable(url);
      throw error;
    }
  }

  /** Receives messages until the stream ends, which always counts as an error. */
  async #receive(type: StreamType, stream: http.IncomingMessage): Promise<void> {
    const { identity, observer } = this.#deps;
    const decoder = type === "msgapp" ? new MsgAppDecoder(identity.memberId, this.id) : new MessageDecoder();
    const emit = (message: Message, bytes: number) => {
      observer?.receivedBytes(message.from, bytes);
      this.#deliver(message);
    };
    try {
      await new Promise<never>((_never, reject) => {
        stream.on("data", (chunk: Buffer) => {
          try {
            decoder.push(chunk, emit);
          } catch (error) {
            reject(error);
          }
        });
        // The error of the response would say that the connection was reset.
        stream.socket.once("timeout", () => {
          reject(new Error("i/o timeout"));
          if (type === "message") this.#dropSilentStreams();
        });
        stream.once("end", () => reject(new Error("EOF")));
        stream.once("error", reject);
        stream.once("close", () => reject(new Error("EOF")));
      });
    } finally {
      stream.destroy();
    }
  }

  /** A NAT that has forgotten our stream has forgotten the peer's too, and etcd does not soon open those again. */
  #dropSilentStreams(): void {
    const { clock, readTimeoutMs } = this.#deps;
    // The silence has begun between the last heartbeat that arrived and the next one.
    const silentSinceMs = clock.monotonicMs() - readTimeoutMs + readTimeoutMs / LINK_HEARTBEATS;
    for (const writer of Object.values(this.#writers)) writer.dropIfOlder(silentSinceMs);
  }

  /**
   * Passes a message to raft unless its sender was removed or it is for another member. Throws PeerMessageError as
   * {@link TransportSink.process} does.
   */
  #deliver(message: Message): void {
    const { sink, identity, logger, observer } = this.#deps;
    const isAddressedHere = message.to === identity.memberId;
    if (isAddressedHere && !sink.isRemoved(message.from)) {
      sink.process(message, "stream");
      return;
    }
    observer?.receiveFailed(message.from);
    logger.warn("failed to process Raft message", {
      "local-member-id": hexId(identity.memberId),
      error: `cannot process message ${isAddressedHere ? "from removed" : "to mismatch"} member`,
    });
  }

  // Probing

  async #runProbe(): Promise<void> {
    const { clock, logger, observer } = this.#deps;
    const { signal } = this.#stopping;
    const fields = { "round-tripper-name": "ROUND_TRIPPER_RAFT_MESSAGE", "remote-peer-id": hexId(this.id) };
    using prober = new Prober(clock);
    let isWarned = false;
    for await (const _tick of clock.every(PROBE_INTERVAL_MS, signal)) {
      try {
        const { rttMs, sentAtMs, body } = await prober.measure(
          this.#request("GET", this.picker.pick(), "/raft/probing"),
        );
        observer?.roundTrip(this.id, rttMs);
        isWarned = false;
        const remoteMs = remoteTimeMs(body);
        const driftMs = remoteMs === undefined ? 0 : sentAtMs + rttMs / 2 - remoteMs;
        if (Math.abs(driftMs) > CLOCK_DRIFT_MS) {
          logger.warn("prober found high clock drift", {
            ...fields,
            "clock-drift": goDuration(driftMs),
            rtt: goDuration(rttMs),
          });
        }
      } catch (error) {
        if (signal.aborted) return;
        if (!isWarned) {
          logger.warn("prober detected unhealthy status", { ...fields, rtt: "0s", error: dialErrorText(error) });
          isWarned = true;
        }
      }
    }
  }

  async stop(): Promise<void> {
    const { logger } = this.#deps;
    if (this.#hasStreams) logger.info("stopping remote peer", { "remote-peer-id": hexId(this.id) });
    this.#stopping.abort(new Error("peer stopped"));
    this.#waiting.length = 0;
    this.#writers.message.close();
    this.#writers.msgapp.close();
    this.#pool[Symbol.dispose]();
    this.#markInactive();
    await Promise.all([...this.#loops, this.#snapshot]);
    if (!this.#hasStreams) return;
    logger.info("stopped HTTP pipelining with remote peer", this.#ids());
    logger.info("stopped remote peer", { "remote-peer-id": hexId(this.id) });
  }
}

/** Returns the peer's clock time from its response, or undefined if there is none. */
function remoteTimeMs(body: Buffer): number | undefined {
  const match = /"Now":"([^"]+)"/.exec(body.toString("latin1"));
  return match ? parseTimeMs(match[1] as string) : undefined;
}
