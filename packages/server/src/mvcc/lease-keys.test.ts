import { PutRequest, TxnRequest } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { utf8Text } from "../lib/bytes.ts";
import { yieldToEventLoop } from "../lib/wait.ts";
import { Harness } from "./testing/harness.ts";

it.for([5n, -1n, -2n, 2n ** 63n - 1n])("finds the short and long keys of lease %s in order", async (lease) => {
  await using harness = await Harness.open();
  const { store } = harness;
  const put = (key: string, id: bigint): void => {
    harness.leases.add(id);
    harness.write((tx) => store.put(tx, PutRequest.create({ key: Buffer.from(key), lease: id })));
  };
  const group = (letter: string) => ["", "1", "2", "3", "4"].map((end) => letter.repeat(1920) + end);
  const keys = ["a", ...group("k"), ...group("l").slice(1), "z"];
  for (const key of keys) put(key, lease);
  put("previous", lease - 1n);
  put("next", BigInt.asIntN(64, lease + 1n));

  expect((await store.keysOfLease(lease)).map(utf8Text)).toEqual(keys);
  for (const start of ["", ...keys, ...keys.map((key) => `${key}\0`)]) {
    const first = store.firstKeyOfLease(lease, Buffer.from(start));
    expect(first && utf8Text(first)).toBe(keys.find((key) => key >= start));
  }
});

it("keysOfLease() returns a consistent list over several turns, and stops when its caller cancels", async () => {
  await using harness = await Harness.open({ firstSliceKeys: 2 });
  const { store } = harness;
  const keys = [..."abcdefg"];
  harness.leases.add(5n);
  for (const key of keys) harness.write((tx) => store.put(tx, PutRequest.create({ key: Buffer.from(key), lease: 5n })));
  const caller = new AbortController();
  const abandoned = store.keysOfLease(5n, { signal: caller.signal });
  setImmediate(() => caller.abort(new Error("gone")));
  await expect(abandoned).rejects.toThrow("gone");

  const attach = (key: string, lease: bigint) => ({
    request: { kind: "requestPut", value: PutRequest.create({ key: Buffer.from(key), lease }) } as const,
  });
  let listed: Uint8Array[] | undefined;
  void store.keysOfLease(5n).then((found) => {
    listed = found;
  });
  // Each turn replaces the lowest key of the lease with a new highest one.
  for (let n = 0; !listed; n++) {
    keys.push(`z${1_000_000 + n}`);
    const success = [attach(keys.shift() as string, 0n), attach(keys.at(-1) as string, 5n)];
    harness.apply((tx) => store.txn(tx, TxnRequest.create({ success }), true));
    await yieldToEventLoop();
  }
  expect(listed).toHaveLength(keys.length);
});
