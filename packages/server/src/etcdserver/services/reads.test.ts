import { EtcdError, RangeRequest, RangeResponse, TxnRequest, TxnResponse } from "@etcd-ts/client/wire";
import { expect, it, vi } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { Headers } from "../headers.ts";
import { decodeAnswer, Reads, type ReadsDeps } from "./reads.ts";

function setUp() {
  const agreed = Promise.withResolvers<void>();
  const found = Promise.withResolvers<{ revision: number; pairs: number; count: number; pieces: Uint8Array[] }>();
  const auth = {
    isEnabled: false,
    checkTxn() {
      throw new EtcdError("PermissionDenied");
    },
    checkRange() {
      throw new EtcdError("PermissionDenied");
    },
  };
  const finishTxn = vi.fn();
  const txn = () => TxnResponse.create({ succeeded: true });
  const reads = new Reads({
    auth: { store: auth, callerOf: () => undefined },
    clock: new VirtualClock(),
    config: { warningApplyDurationMs: 100 },
    headers: new Headers({ clusterId: 1n, memberId: 2n, currentRevision: () => 9, raftTerm: () => 3 }),
    logger: silentLogger,
    readIndex: { wait: () => agreed.promise },
    store: { reads: { range: () => found.promise, txn, finishTxn }, currentRevision: 9 },
  } as unknown as ReadsDeps);
  return { agreed, auth, finishTxn, found, reads };
}

const request = RangeRequest.create({ key: Buffer.from("a") });
const nothing = { revision: 9, pairs: 0, count: 0, pieces: [] };

it("range() waits for the read index, unless it is serializable", async () => {
  const { agreed, found, reads } = setUp();
  found.resolve(nothing);
  let isAnswered = false;
  const linearizable = Promise.resolve(reads.range(request, {})).finally(() => {
    isAnswered = true;
  });
  const answer = await reads.range({ ...request, serializable: true }, {});
  expect(decodeAnswer(RangeResponse, answer).header).toEqual({
    clusterId: 1n,
    memberId: 2n,
    revision: 9,
    raftTerm: 3,
  });
  expect(isAnswered).toBe(false);
  agreed.resolve();
  await linearizable;
});

it("range() returns nothing to a caller whose permission was revoked during the read", async () => {
  const { auth, found, reads } = setUp();
  const answer = reads.range({ ...request, serializable: true }, {});
  auth.isEnabled = true;
  found.resolve(nothing);
  await expect(answer).rejects.toMatchObject({ kind: "PermissionDenied" });
});

it("txn() returns nothing to a caller whose permission was revoked during the read", async () => {
  const { agreed, auth, finishTxn, reads } = setUp();
  agreed.resolve();
  finishTxn.mockImplementation(() => {
    auth.isEnabled = true;
  });
  await expect(reads.txn(TxnRequest.create({}), {}, () => undefined)).rejects.toMatchObject({
    kind: "PermissionDenied",
  });
});

it("checkWatch() checks the whole range of a caller whose token takes time to verify", async () => {
  const caller = { username: "ann", authRevision: 1 };
  const checkRange = vi.fn(setUp().auth.checkRange);
  const reads = new Reads({
    auth: { store: { isEnabled: true, checkRange }, callerOf: async () => caller },
  } as unknown as ReadsDeps);
  const rangeEnd = Buffer.from("z");
  await expect(reads.checkWatch(request.key, rangeEnd, {})).rejects.toMatchObject({ kind: "PermissionDenied" });
  expect(checkRange).toHaveBeenCalledWith(caller, request.key, rangeEnd);
});

it("txn() starts again if its revision is compacted while it reads", async () => {
  const { agreed, reads, finishTxn } = setUp();
  agreed.resolve();
  finishTxn.mockRejectedValueOnce(new EtcdError("Compacted"));
  await expect(reads.txn(TxnRequest.create({}), {}, () => undefined)).resolves.toMatchObject({ succeeded: true });
  finishTxn.mockRejectedValue(new EtcdError("Compacted"));
  await expect(reads.txn(TxnRequest.create({}), {}, () => undefined)).rejects.toMatchObject({ kind: "Compacted" });
});
