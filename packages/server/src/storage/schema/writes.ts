/** What the request of a log entry may write. */
import {
  type Compare,
  CompareResult,
  CompareTarget,
  type DeleteRangeRequest,
  type PutRequest,
  type TxnRequest,
} from "@etcd-ts/client/wire";
import { equalBytes } from "../../lib/bytes.ts";
import type { InternalRaftRequest } from "../../pb/etcdserverpb.ts";

/** One of the two branches of a transaction. */
export interface Branch {
  readonly txn: TxnRequest;
  readonly isSuccess: boolean;
  readonly parent: Branch | undefined;
}

/** A put or a deletion, which happens if its branch is chosen. */
export type Write = { readonly key: Uint8Array; readonly branch: Branch | undefined } & (
  | { readonly put: PutRequest; readonly deletion?: undefined }
  | { readonly put?: undefined; readonly deletion: DeleteRangeRequest }
);

/** Returns the writes of all branches, and adds their conditions to `compares`. */
export function writesOf({ put, deleteRange, txn }: InternalRaftRequest, compares: Compare[] = []): Write[] {
  if (put) return [{ key: put.key, put, branch: undefined }];
  if (deleteRange) return [{ key: deleteRange.key, deletion: deleteRange, branch: undefined }];
  const writes: Write[] = [];
  const visit = (txn: TxnRequest, parent: Branch | undefined): void => {
    for (const compare of txn.compare) compares.push(compare);
    for (const isSuccess of [true, false]) {
      const branch = { txn, isSuccess, parent };
      for (const { request } of isSuccess ? txn.success : txn.failure) {
        if (request?.kind === "requestTxn") visit(request.value, branch);
        else if (request?.kind === "requestPut") writes.push({ key: request.value.key, put: request.value, branch });
        else if (request?.kind === "requestDeleteRange") {
          writes.push({ key: request.value.key, deletion: request.value, branch });
        }
      }
    }
  };
  if (txn) visit(txn, undefined);
  return writes;
}

/**
 * For a write on the sole condition that its key is unchanged, returns the revision of the key that the client has
 * seen, or 0 if the key must not exist. Kubernetes writes in no other way.
 */
export function seenRevisionOf({ key, branch }: Write): number | undefined {
  if (!branch?.isSuccess || branch.parent || branch.txn.compare.length !== 1) return undefined;
  const [{ key: compared, rangeEnd, result, target, targetUnion }] = branch.txn.compare as [Compare];
  if (result !== CompareResult.Equal || rangeEnd.length > 0 || !equalBytes(compared, key)) return undefined;
  if (target === CompareTarget.Mod) return targetUnion?.kind === "modRevision" ? targetUnion.value : 0;
  const isCounter = target === CompareTarget.Create || target === CompareTarget.Version;
  return isCounter && !targetUnion?.value ? 0 : undefined;
}
