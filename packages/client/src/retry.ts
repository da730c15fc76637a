/**
 * Retry policy, following etcd's client/v3/retry.go. A call that changes nothing, or whose repetition is harmless, is
 * retried on the next endpoint while the response is Unavailable. Any other call is not retried, because the first
 * attempt may have been executed. Every call waits for a connection before it is sent, and is retried if it was never
 * sent, which is always safe.
 */
import { setMaxListeners } from "node:events";
import { DEADLINE_TEXT, RpcError } from "./errors.ts";
import type { CallOptions } from "./options.ts";
import {
  Auth,
  Cluster,
  Code,
  type Init,
  KV,
  Lease,
  Maintenance,
  type RequestOp,
  type TxnRequest,
} from "./wire/index.ts";

/** Maximum attempts of a retryable call, from etcd's `retry.go`. */
export const ATTEMPTS_MAX = 100;
/** Pause between two attempts; also from `retry.go`. */
const RETRY_PAUSE_MS = 25;
/** Longest delay of `setTimeout` (25 days); with a longer one it fires at once. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

const REPEATABLE_PATHS: ReadonlySet<string> = new Set(
  [
    KV.methods.range,
    // If a grant runs twice, the extra lease expires unused; revoking a lease twice has no further effect.
    Lease.methods.leaseGrant,
    Lease.methods.leaseRevoke,
    Lease.methods.leaseTimeToLive,
    Lease.methods.leaseLeases,
    Cluster.methods.memberList,
    Maintenance.methods.alarm,
    Maintenance.methods.status,
    Maintenance.methods.hash,
    Maintenance.methods.hashKv,
    Maintenance.methods.moveLeader,
    Auth.methods.authStatus,
    Auth.methods.userGet,
    Auth.methods.userList,
    Auth.methods.roleGet,
    Auth.methods.roleList,
    Auth.methods.authenticate,
  ].map((method) => method.path),
);

/** Returns whether a transaction contains a write in either branch, at any depth. */
function hasWrite({ success = [], failure = [] }: Init<TxnRequest>): boolean {
  return success.some(isWrite) || failure.some(isWrite);
}

function isWrite({ request }: Init<RequestOp>): boolean {
  if (request?.kind === "requestTxn") return hasWrite(request.value);
  return request !== undefined && request.kind !== "requestRange";
}

/** Returns whether a call may be retried after its connection broke. */
export function isRepeatable(path: string, request: unknown): boolean {
  return path === KV.methods.txn.path ? !hasWrite(request as Init<TxnRequest>) : REPEATABLE_PATHS.has(path);
}

/** Returns whether the text of an Unavailable status says that grpc had no connection for this attempt. */
export function wasNeverSent(details: string): boolean {
  return /^(?:No connection established|Name resolution failed)/.test(details);
}

/** Returns the pause before the next attempt: 25 ms with 10% jitter, so that many clients do not retry at once. */
export function pauseMs(): number {
  return RETRY_PAUSE_MS * (0.9 + Math.random() * 0.2);
}

/** Resolves after `ms`; rejects with the signal's reason if it is aborted first. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) {
      reject(signal.reason);
      return;
    }
    const onAbort = () => {
      clearTimeout(timer);
      reject(signal?.reason);
    };
    const timer = setTimeout(() => {
      signal?.removeEventListener("abort", onAbort);
      resolve();
    }, ms);
    signal?.addEventListener("abort", onAbort, { once: true });
  });
}

/** Settles like `promise`, but rejects with the signal's reason as soon as it is aborted. */
export function orAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    const onAbort = () => reject(signal?.reason);
    signal?.addEventListener("abort", onAbort, { once: true });
    void promise.then(resolve, reject).finally(() => signal?.removeEventListener("abort", onAbort));
  });
}

/** Waits for `work` until a call times out or is aborted. The work itself continues, as other calls may share it. */
export async function waitWithin(
  { timeoutMs = Number.POSITIVE_INFINITY, signal }: CallOptions,
  work: () => Promise<void>,
): Promise<void> {
  signal?.throwIfAborted();
  let timer: ReturnType<typeof setTimeout> | undefined;
  const timeout = new Promise<never>((_resolve, reject) => {
    const expire = () => reject(new RpcError(Code.DeadlineExceeded, DEADLINE_TEXT));
    if (timeoutMs <= TIMER_MS_MAX) timer = setTimeout(expire, Math.max(0, timeoutMs));
  });
  await orAborted(Promise.race([work(), timeout]), signal).finally(() => clearTimeout(timer));
}

/** Prevents Node's warning about more than ten listeners: any number of calls may share one signal. */
export function removeListenerLimit(signal: AbortSignal | undefined): void {
  try {
    if (signal) setMaxListeners(0, signal);
  } catch {
    // Other AbortSignal implementations, such as jsdom's, have no limit.
  }
}
