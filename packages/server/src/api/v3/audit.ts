/**
 * Audit lines for calls that the apply loop does not see: refusals, writes that failed before they were applied, reads
 * under the chosen prefixes, and maintenance. Services are wrapped only if the audit log is on.
 */
import { AlarmAction, type AlarmRequest, EtcdError, type TxnRequest } from "@etcd-ts/client/wire";
import {
  type Audit,
  electionKeys,
  type EtcdServer,
  isDenial,
  type Keys,
  LOGGED_AT_APPLY,
  txnItems,
} from "../../etcdserver/index.ts";
import { CallbackResult, type ResultListener } from "../../lib/wait.ts";
import { isTxnReadOnly } from "../../mvcc/index.ts";
import type {
  CallContext,
  MethodDescriptor,
  ServiceRegistration,
  StreamHandler,
  UnaryHandler,
} from "../../rpc/index.ts";
import { type ApiDeps, callerOf } from "./context.ts";

const ALWAYS_LOGGED: ReadonlySet<string> = new Set(["Snapshot", "Defragment", "MoveLeader", "Downgrade"]);
/** Streams of one request. Watches report themselves, and keep-alives only fail. */
const SINGLE_REQUEST_STREAMS: ReadonlySet<string> = new Set(["Snapshot", "RangeStream", "Observe"]);

/** Returns whether the call is logged here even if it succeeds. */
function isWanted(server: EtcdServer, audit: Audit, op: string, request: unknown): boolean {
  if (ALWAYS_LOGGED.has(op)) return true;
  // The leader proposes a promotion, and does not know the client of one that was forwarded.
  if (op === "MemberPromote") return !server.raftView().isLeader;
  if (!audit.hasReadPrefixes || request === undefined) return false;
  if (op === "Range" || op === "RangeStream" || op === "Watch") return audit.isReadLogged(request as Keys);
  if (op === "Leader" || op === "Observe")
    return audit.isReadLogged(electionKeys((request as { name: Uint8Array }).name));
  const txn = request as TxnRequest;
  return op === "Txn" && isTxnReadOnly(txn) && txnItems(txn, undefined, audit.isReadLogged).length > 0;
}

function isWrite(op: string, request: unknown): boolean {
  if (op === "Txn") return !isTxnReadOnly(request as TxnRequest);
  return op === "Alarm" ? (request as AlarmRequest).action !== AlarmAction.Get : LOGGED_AT_APPLY.has(op);
}

function isToLog(server: EtcdServer, audit: Audit, op: string, request: unknown, error: unknown): boolean {
  if (error === undefined) return isWanted(server, audit, op, request);
  return !audit.isLogged(error) && (isDenial(error) || isWrite(op, request) || isWanted(server, audit, op, request));
}

async function usernameOf(server: EtcdServer, op: string, call: CallContext, request: unknown, error: unknown) {
  if (op === "Authenticate") return (request as { name: string }).name;
  if (error instanceof EtcdError && error.kind === "InvalidAuthToken") return undefined;
  return server.reads.usernameOf(callerOf(call)).catch(() => undefined);
}

/** Logs the outcome of a call, if the audit log is on and wants it. `op` is the name of its method. Never throws. */
export function auditCall(deps: ApiDeps, op: string, call: CallContext, request: unknown, error?: unknown): void {
  const { server } = deps;
  const { audit } = server;
  try {
    if (!audit || !isToLog(server, audit, op, request, error)) return;
    const logged =
      op === "Authenticate" ? { name: server.reads.loggedName((request as { name: string }).name) } : request;
    usernameOf(server, op, call, logged, error)
      .then((username) => audit.called(op, { source: call, username, request: logged, error }))
      .catch((fault: unknown) => reportFault(deps, op, fault));
  } catch (fault) {
    reportFault(deps, op, fault);
  }
}

const reportFault = ({ logger }: ApiDeps, method: string, error: unknown): void =>
  logger.error("failed to describe a call for the audit log", { method, error });

/** The result of a proposal, whose failure is logged. Cheaper than a promise. */
class AuditedResult<T> extends CallbackResult<T> implements ResultListener<T> {
  readonly #failed: (error: unknown) => void;

  constructor(failed: (error: unknown) => void) {
    super();
    this.#failed = failed;
  }

  resolved(value: T): void {
    this.resolve(value);
  }

  rejected(error: unknown): void {
    this.#failed(error);
    this.reject(error);
  }
}

function auditedUnary(deps: ApiDeps, op: string, run: UnaryHandler<MethodDescriptor>): typeof run {
  return (request, call) => {
    const ended = (error?: unknown): void => auditCall(deps, op, call, request, error);
    let answer: ReturnType<typeof run>;
    try {
      answer = run(request, call);
    } catch (error) {
      ended(error);
      throw error;
    }
    if (answer instanceof CallbackResult) {
      const audited = new AuditedResult<never>(ended);
      answer.listen(audited);
      return audited;
    }
    if (answer instanceof Promise) answer.then(() => ended(), ended);
    else ended();
    return answer;
  };
}

/** Logs a stream with its first response, because the client decides when it ends. */
function auditedStream(deps: ApiDeps, op: string, run: StreamHandler<MethodDescriptor>): typeof run {
  return async (requests, out, call) => {
    let request: unknown;
    let hasAnswered = false;
    async function* seen(): typeof requests {
      for await (request of requests) yield request;
    }
    const sink: typeof out = {
      write(message) {
        if (!hasAnswered) auditCall(deps, op, call, request);
        hasAnswered = true;
        return out.write(message);
      },
      drained: () => out.drained(),
      flushHeaders: () => out.flushHeaders(),
      ...(out.sent && { sent: out.sent.bind(out) }),
    };
    try {
      await (SINGLE_REQUEST_STREAMS.has(op) ? run(seen(), sink, call) : run(requests, out, call));
    } catch (error) {
      if (!hasAnswered || isDenial(error)) auditCall(deps, op, call, request, error);
      throw error;
    }
  };
}

export function withAudit(registration: ServiceRegistration, deps: ApiDeps): ServiceRegistration {
  if (!deps.server.audit) return registration;
  const handlers: Record<string, unknown> = {};
  for (const [name, { kind, path }] of Object.entries(registration.service.methods)) {
    const wrap = kind === "unary" ? auditedUnary : auditedStream;
    handlers[name] = wrap(deps, path.substring(path.lastIndexOf("/") + 1), registration.handlers[name] as never);
  }
  return { service: registration.service, handlers };
}
