import { AlarmType } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { silentLogger } from "../../lib/log.ts";
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { Disputes, type DisputesDeps } from "./disputes.ts";

/** During NOSPACE, etcd applies this before 3.5.33. */
const nestedPut = InternalRaftRequest.create({
  txn: {
    success: [
      {
        request: {
          kind: "requestTxn",
          value: { success: [{ request: { kind: "requestPut", value: { key: Buffer.from("k") } } }] },
        },
      },
    ],
  },
});

/** A serving member with one other, which runs the release that `release` returns, or does not answer. */
function disputesBeside(release: () => string | undefined, hasOtherVoters = true): Disputes {
  const alarms = {
    isAnyActive: true,
    lastChange: { type: AlarmType.NoSpace, isRaised: true },
    has: (type: number) => type === AlarmType.NoSpace,
    startedSinceChange: new Set(),
  };
  const clock = { monotonicMs: () => 0, sleep: () => Promise.reject(new Error("it waits")) };
  return new Disputes({
    env: { clock, config: { applyRulesOf: "" }, logger: silentLogger },
    state: { alarms, auth: { isEnabled: false } },
    transport: { memberVersion: async () => release() && { server: release(), cluster: "3.5.0" } },
    markers: { etcdLog: { isSet: false }, unverified: { isSet: false } },
    startIndex: 0,
    otherMembers: () => [2n],
    hasOtherVoters: () => hasOtherVoters,
    leaderId: () => 1n,
    phase: () => "current",
    verify: async () => {},
  } as unknown as DisputesDeps);
}

test("a member asks the others for their releases again after a snapshot, which hides their restarts", async () => {
  let release = "3.5.30";
  const disputes = disputesBeside(() => release);
  expect(await disputes.settle(10, nestedPut)).toBe(true);
  release = "3.5.33";
  disputes.skippedEntries();
  expect(await disputes.settle(20, nestedPut)).toBe(false);
});

test("a disputed entry waits for a silent voter, but the only voter does not wait for a learner", async () => {
  await expect(disputesBeside(() => undefined).settle(10, nestedPut)).rejects.toThrow("it waits");
  expect(await disputesBeside(() => undefined, false).settle(10, nestedPut)).toBe(false);
  expect(await disputesBeside(() => "3.5.30", false).settle(10, nestedPut)).toBe(true);
});
