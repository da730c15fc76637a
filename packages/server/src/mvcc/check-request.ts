/**
 * Checks key-value requests before they are proposed, independently of the store's content. Throws EtcdError. The order
 * of the checks is etcd's, because the client gets the first error.
 */
import {
  type DeleteRangeRequest,
  EtcdError,
  type PutRequest,
  type RangeRequest,
  type RequestOp,
  SortOrder,
  SortTarget,
  type TxnRequest,
} from "@etcd-ts/client/wire";
import { assertNever } from "../lib/assert.ts";
import { checkOverlap } from "./check-overlap.ts";

export function checkRangeRequest(request: RangeRequest): void {
  if (request.key.length === 0) throw new EtcdError("EmptyKey");
  // 3.5.16 does not check this and crashes on an unknown target; 3.6 refuses it.
  const isKnownOrder = request.sortOrder >= SortOrder.None && request.sortOrder <= SortOrder.Descend;
  const isKnownTarget = request.sortTarget >= SortTarget.Key && request.sortTarget <= SortTarget.Value;
  if (!isKnownOrder || !isKnownTarget) throw new EtcdError("InvalidSortOption");
}

export function checkPutRequest(request: PutRequest): void {
  if (request.key.length === 0) throw new EtcdError("EmptyKey");
  if (request.ignoreValue && request.value.length !== 0) throw new EtcdError("ValueProvided");
  if (request.ignoreLease && request.lease !== 0n) throw new EtcdError("LeaseProvided");
}

export function checkDeleteRangeRequest(request: DeleteRangeRequest): void {
  if (request.key.length === 0) throw new EtcdError("EmptyKey");
}

/** Checks the number and content of the operations at all levels, then that no execution writes a key twice. */
export function checkTxnRequest(request: TxnRequest, operationsMax: number): void {
  checkTxnForm(request, operationsMax);
  checkOverlap(request.success);
  checkOverlap(request.failure);
}

function checkTxnForm(request: TxnRequest, operationsMax: number): void {
  const operations = Math.max(request.compare.length, request.success.length, request.failure.length);
  if (operations > operationsMax) throw new EtcdError("TooManyOps");
  for (const compare of request.compare) if (compare.key.length === 0) throw new EtcdError("EmptyKey");
  for (const operation of request.success) checkOperation(operation, operationsMax - operations);
  for (const operation of request.failure) checkOperation(operation, operationsMax - operations);
}

function checkOperation(operation: RequestOp, operationsMax: number): void {
  const { request } = operation;
  if (!request) throw new EtcdError("KeyNotFound");
  switch (request.kind) {
    case "requestRange":
      checkRangeRequest(request.value);
      break;
    case "requestPut":
      checkPutRequest(request.value);
      break;
    case "requestDeleteRange":
      checkDeleteRangeRequest(request.value);
      break;
    case "requestTxn":
      checkTxnForm(request.value, operationsMax);
      break;
    default:
      assertNever(request, "operation");
  }
}

/** Returns whether both branches contain only ranges. A nested transaction counts as a write, even if it is empty. */
export function isTxnReadOnly(request: TxnRequest): boolean {
  const isRange = ({ request: operation }: RequestOp): boolean => operation?.kind === "requestRange";
  return request.success.every(isRange) && request.failure.every(isRange);
}

/**
 * Returns whether a read-only transaction needs no quorum: it has operations, and all are serializable ranges. A
 * transaction with only comparisons, often used to check a lock, must see the newest state.
 */
export function isTxnSerializable(request: TxnRequest): boolean {
  const operations = [...request.success, ...request.failure];
  return (
    operations.length > 0 &&
    operations.every(({ request: operation }) => operation?.kind === "requestRange" && operation.value.serializable)
  );
}

/** Returns whether a range on any level requests a specific revision, which may be refused during apply. */
export function readsPastRevision(request: TxnRequest): boolean {
  const hasRevision = ({ request: operation }: RequestOp): boolean =>
    (operation?.kind === "requestRange" && operation.value.revision !== 0) ||
    (operation?.kind === "requestTxn" && readsPastRevision(operation.value));
  return request.success.some(hasRevision) || request.failure.some(hasRevision);
}
