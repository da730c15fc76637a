/** Deletions of many keys in one request, which every member must apply atomically. */
import { DeleteRangeRequest, TxnRequest } from "@etcd-ts/client/wire";
import { call } from "../../harness/raw-grpc.ts";
import { type Attack, type Attacker, HOSTILE_PREFIX, STORED_KEYS } from "../attacker.ts";

const OPERATIONS_PER_TRANSACTION = 128;

async function run(attacker: Attacker): Promise<void> {
  const session = await attacker.session(attacker.port("client"));
  const headers = { token: attacker.target.guestToken };
  const prefix = `${HOSTILE_PREFIX}${attacker.seed}/`;
  for (let n = 0; n < STORED_KEYS; n += OPERATIONS_PER_TRANSACTION) {
    const success = Array.from({ length: OPERATIONS_PER_TRANSACTION }, (_, i) => {
      const value = { key: Buffer.from(`${prefix}${n + i}`), value: Buffer.alloc(100, "v") };
      return { request: { kind: "requestPut", value } } as const;
    });
    await call(session, "/etcdserverpb.KV/Txn", TxnRequest.encode({ success }), headers);
  }
  const all = { key: Buffer.from(prefix), rangeEnd: Buffer.from(`${prefix}~`), prevKv: true };
  await call(session, "/etcdserverpb.KV/DeleteRange", DeleteRangeRequest.encode(all), headers);
}

export const deletions: Attack = {
  about: "deletions of thousands of keys at once",
  cases: 4,
  parallel: 4,
  delaysWrites: true,
  run,
};
