/**
 * Admission checks for every call, and logging of slow unary calls. A learner refuses most calls. A client that
 * requires a leader (metadata `hasleader`) is refused while there is none, and its open streams are aborted after three
 * election timeouts without a leader.
 */
import { Code, EtcdError } from "@etcd-ts/client/wire";
import * as wire from "@etcd-ts/client/wire";
import type { EtcdServer } from "../../etcdserver/index.ts";
import { formatLogTime, goDuration } from "../../lib/go-format.ts";
import { CallbackResult } from "../../lib/wait.ts";
import { putSize, putText, textOf, txnText } from "../../pb/text.ts";
import {
  type CallContext,
  EncodedMessage,
  type MethodDescriptor,
  type ServiceRegistration,
  StreamedMessage,
  type StreamHandler,
  type UnaryHandler,
} from "../../rpc/index.ts";
import { electionTimeoutMs } from "../../config/index.ts";
import type { ApiDeps } from "./context.ts";

const LEADER_LOST_TIMEOUTS = 3;

const LEARNER_METHODS: ReadonlySet<string> = new Set([
  wire.Maintenance.methods.status.path,
  wire.Maintenance.methods.snapshot.path,
  // Learners serve serializable ranges; the handler checks the request.
  wire.KV.methods.range.path,
]);

function requiresLeader(call: CallContext): boolean {
  return call.metadata.get("hasleader") === "true";
}

export function learnerRefusal({ versions }: EtcdServer): EtcdError {
  return new EtcdError("NotSupportedForLearner", { code: Code[versions.release.learnerCode] });
}

/** Throws if the call must be refused before its handler runs. */
export function admitCall(server: EtcdServer, call: CallContext): void {
  const view = server.raftView();
  if (view.isLearner && !LEARNER_METHODS.has(call.path)) throw learnerRefusal(server);
  if (view.leaderId === 0n && requiresLeader(call)) throw new EtcdError("NoLeader");
}

/**
 * Cuts streams that require a leader when there has been none for too long. Its timer runs only while there are such
 * streams.
 */
export class LeaderMonitor {
  readonly #deps: ApiDeps;
  readonly #streams = new Set<(reason: EtcdError) => void>();
  #isRunning = false;

  constructor(deps: ApiDeps) {
    this.#deps = deps;
  }

  /** Calls `cut` once when the leader has been lost for too long. Returns a function that unregisters `cut`. */
  watch(cut: (reason: EtcdError) => void): () => void {
    this.#streams.add(cut);
    if (!this.#isRunning) this.#scheduleCheck(0);
    return () => this.#streams.delete(cut);
  }

  #scheduleCheck(timeoutsWithoutLeader: number): void {
    this.#isRunning = true;
    const { clock, config, server } = this.#deps;
    clock.after(
      electionTimeoutMs(config),
      () => {
        if (this.#streams.size === 0) {
          this.#isRunning = false;
          return;
        }
        const count = server.raftView().leaderId === 0n ? timeoutsWithoutLeader + 1 : 0;
        if (count >= LEADER_LOST_TIMEOUTS) {
          const reason = new EtcdError("NoLeader");
          for (const cut of [...this.#streams]) cut(reason);
          this.#streams.clear();
        }
        this.#scheduleCheck(count);
      },
      { unref: true },
    );
  }
}

/** Wraps a service so that its streams are cut when the leader is lost. */
export function withLeaderWatch(registration: ServiceRegistration, monitor: LeaderMonitor): ServiceRegistration {
  const handlers: Record<string, unknown> = { ...registration.handlers };
  for (const [name, method] of Object.entries(registration.service.methods)) {
    if (method.kind === "unary") continue;
    const run = handlers[name] as StreamHandler<MethodDescriptor>;
    const guarded: StreamHandler<MethodDescriptor> = async (requests, out, call) => {
      if (!requiresLeader(call)) return run(requests, out, call);
      const cut = Promise.withResolvers<never>();
      const unwatch = monitor.watch((reason) => cut.reject(reason));
      const running = run(requests, out, call);
      // After a cut, the transport ends the call and its handler; the handler's outcome is ignored then.
      running.catch(() => {});
      try {
        await Promise.race([running, cut.promise]);
      } finally {
        unwatch();
      }
    };
    handlers[name] = guarded;
  }
  return { service: registration.service, handlers };
}

const NO_STATS = { requestCount: -1, requestBytes: -1, responseCount: -1, responseBytes: -1, content: "" };

function isEncoded(response: unknown): response is EncodedMessage | StreamedMessage {
  return response instanceof EncodedMessage || response instanceof StreamedMessage;
}

function sizeOf(method: MethodDescriptor, response: unknown): number {
  if (response === undefined) return 0;
  return isEncoded(response) ? response.byteLength : method.response.encode(response as never).length;
}

/** Returns the sizes to log. As in etcd, most methods have none (-1), and a failed call has no response. */
function statsOf(method: MethodDescriptor, request: unknown, response: unknown): typeof NO_STATS {
  const responseBytes = sizeOf(method, response);
  const defaults = { requestCount: 0, requestBytes: 0, responseCount: 0, responseBytes, content: "" };
  switch (method.path) {
    case wire.KV.methods.range.path: {
      const range = request as wire.RangeRequest;
      const count = isEncoded(response) ? response.items : (response as wire.RangeResponse | undefined)?.count;
      const requestBytes = wire.RangeRequest.encode(range).length;
      return { ...defaults, requestBytes, responseCount: count ?? 0, content: textOf(wire.RangeRequest, range) };
    }
    case wire.KV.methods.put.path: {
      const put = request as wire.PutRequest;
      return { ...defaults, requestCount: 1, requestBytes: putSize(put), content: putText(put) };
    }
    case wire.KV.methods.deleteRange.path: {
      const del = request as wire.DeleteRangeRequest;
      const requestBytes = wire.DeleteRangeRequest.encode(del).length;
      const responseCount = (response as wire.Init<wire.DeleteRangeResponse> | undefined)?.deleted ?? 0;
      return { ...defaults, requestBytes, responseCount, content: textOf(wire.DeleteRangeRequest, del) };
    }
    case wire.KV.methods.txn.path: {
      if (response === undefined) return defaults;
      const txn = request as wire.TxnRequest;
      const operations = (response as wire.Init<wire.TxnResponse>).succeeded ? txn.success : txn.failure;
      const requestBytes = operations.reduce((sum, op) => sum + wire.RequestOp.encode(op).length, 0);
      return { ...defaults, requestCount: operations.length, requestBytes, content: txnText(txn) };
    }
    default:
      return NO_STATS;
  }
}

/** Wraps a service so that slow unary calls are logged (all of them at debug level). */
export function withRequestStats(
  registration: ServiceRegistration,
  { clock, config, logger }: ApiDeps,
): ServiceRegistration {
  const handlers: Record<string, unknown> = { ...registration.handlers };
  for (const [name, method] of Object.entries(registration.service.methods)) {
    if (method.kind !== "unary") continue;
    const run = handlers[name] as UnaryHandler<MethodDescriptor>;
    const logStats = (startMs: number, request: unknown, response: unknown, call: CallContext) => {
      const tookMs = clock.monotonicMs() - startMs;
      if (tookMs <= config.warningUnaryRequestDurationMs && !logger.isDebugEnabled) return;
      const stats = statsOf(method, request, response);
      const fields = {
        "start time": formatLogTime(clock.nowMs() - tookMs),
        "time spent": goDuration(tookMs),
        remote: call.peer.address,
        "response type": method.path,
        "request count": stats.requestCount,
        "request size": stats.requestBytes,
        "response count": stats.responseCount,
        "response size": stats.responseBytes,
        "request content": stats.content,
      };
      if (logger.isDebugEnabled) logger.debug("request stats", fields);
      else logger.warn("request stats", fields);
    };
    const timed: UnaryHandler<MethodDescriptor> = (request, call) => {
      const startMs = clock.monotonicMs();
      const answer = run(request, call);
      if (answer instanceof CallbackResult) {
        answer.observe((response) => {
          try {
            logStats(startMs, request, response, call);
          } catch (error) {
            // An exception here would reach the apply loop.
            logger.error("failed to log request stats", { method: method.path, error });
          }
        });
        return answer;
      }
      if (!(answer instanceof Promise)) {
        logStats(startMs, request, answer, call);
        return answer;
      }
      return answer.then(
        (response) => {
          logStats(startMs, request, response, call);
          return response;
        },
        (error: unknown) => {
          logStats(startMs, request, undefined, call);
          throw error;
        },
      );
    };
    handlers[name] = timed;
  }
  return { service: registration.service, handlers };
}
