import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { AlarmType } from "@etcd-ts/client/wire";
import { expect, onTestFinished, test, vi } from "vitest";
import { silentLogger } from "../../lib/log.ts";
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { RequestIds } from "../consensus/request-ids.ts";
import { Disputes, type DisputesDeps } from "./disputes.ts";
import { PeerReleases } from "./peer-releases.ts";

/** During NOSPACE, etcd applies this before 3.5.33. */
const nestedPut = (proposer = 2n) =>
  InternalRaftRequest.create({
    header: { id: new RequestIds(proposer, 0).idOf(1) },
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

const etcd = (version: string) => ({ version, isEtcd: true });
const OURS = { version: "3.5.36", isEtcd: false };

function releasesFile(): string {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "disputes-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  return path.join(folder, "releases");
}

/** A member beside the members 2 and 3, whose log ended at entry 10 when it started. */
function member({ file = releasesFile(), isEtcdLog = false } = {}) {
  const alarms = {
    isAnyActive: true,
    lastChange: { type: AlarmType.NoSpace, isRaised: true },
    has: (type: number) => type === AlarmType.NoSpace,
    startedSinceChange: new Set(),
  };
  const releases = new PeerReleases(file, silentLogger);
  const [warn, require] = [vi.fn(), vi.fn()];
  const disputes = new Disputes({
    env: { clock: { monotonicMs: () => 0 }, config: { applyRulesOf: "" }, logger: { warn } },
    state: { alarms, auth: { isEnabled: false } },
    releases,
    verification: { require },
    markers: { etcdLog: { isSet: isEtcdLog }, unverified: { isSet: false } },
    startIndex: 10,
    stop: new AbortController().signal,
    otherMembers: () => [2n, 3n],
    hasOtherVoters: () => true,
    phase: () => "current",
  } as unknown as DisputesDeps);
  return { disputes, releases, require, warn };
}

test("a member follows the etcd that it knows without waiting for a silent one, and compares its hash later", () => {
  const { disputes, releases, require } = member();
  releases.heard(2n, etcd("3.5.30"));
  expect(disputes.settle(11, nestedPut())).toBe(true);
  expect(require).toHaveBeenCalled();
});

test("entries with a certain result need no comparison, and share one log line", () => {
  const { disputes, releases, require, warn } = member();
  releases.heard(2n, etcd("3.5.30"));
  releases.heard(3n, OURS);
  for (let index = 11; index < 100; index++) expect(disputes.settle(index, nestedPut())).toBe(true);
  releases.heard(2n, etcd("3.5.33"));
  expect(disputes.settle(100, nestedPut())).toBe(false);
  expect([require.mock.calls.length, warn.mock.calls.length]).toEqual([0, 1]);
});

test("between two members of etcd that disagree, a member gives the result that the client got", () => {
  const { disputes, releases } = member();
  releases.heard(2n, etcd("3.5.30"));
  releases.heard(3n, etcd("3.5.33"));
  expect([disputes.settle(11, nestedPut(2n)), disputes.settle(12, nestedPut(3n))]).toEqual([true, false]);
});

test("a restart judges its old entries by the releases that it knew before", async () => {
  const file = releasesFile();
  const before = member({ file }).releases;
  before.heard(2n, etcd("3.5.30"));
  const stop = new AbortController();
  const storing = before.store(() => [2n, 3n], { flush: async () => {} }, stop.signal);
  stop.abort();
  await expect(storing).rejects.toThrow();
  const { disputes, releases } = member({ file });
  releases.heard(2n, OURS);
  expect([disputes.settle(10, nestedPut()), disputes.settle(11, nestedPut())]).toEqual([true, false]);
});

test("a start on etcd's log waits for a member of etcd, and does not guess if none is left", async () => {
  const { disputes, releases } = member({ isEtcdLog: true });
  releases.heard(2n, OURS);
  const waiting = disputes.settle(10, nestedPut());
  expect(waiting).toBeInstanceOf(Promise);
  releases.heard(3n, OURS);
  await waiting;
  expect(() => disputes.settle(10, nestedPut())).toThrow("may differ");
  releases.heard(3n, etcd("3.5.30"));
  expect(disputes.settle(10, nestedPut())).toBe(true);
});
