import type { Session } from "@etcd-ts/client";
import { ClusterChoice } from "@etcd-ts/client/internal";
import { expect, onTestFinished, test, vi } from "vitest";
import type { Connected, CtlClient } from "../../context.ts";
import { renewThroughAnyMember } from "./any-member.ts";

const URLS = ["http://a:2379", "http://b:2379", "http://c:2379"];

test.each([
  ["turns to the other members only once a renewal has failed", { lastError: new Error("connection lost") }],
  ["turns to the other members only once a renewal is overdue", { expiresAtMs: 0 }],
])("lock %s", async (_, trouble) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const members = URLS.map((url) => ({ clientUrls: [url] }));
  const call = async () => ({ header: { clusterId: 1n }, members });
  const client = { endpoints: URLS.slice(0, 2), setEndpoints: vi.fn(), call };
  const clusterChoice = new ClusterChoice({ hasSeveral: true, follows: false, warn() {} });
  clusterChoice.assume(1n);
  const session = { ttlSeconds: 10, leaseState: { expiresAtMs: performance.now() + 10_000 } };

  const connected = { client, clusterChoice } as unknown as Connected<CtlClient>;
  using _renewals = await renewThroughAnyMember(connected, session as Session);
  vi.advanceTimersByTime(1_000);
  expect(client.setEndpoints).not.toHaveBeenCalled();
  Object.assign(session.leaseState, trouble);
  vi.advanceTimersByTime(1_000);
  expect(client.setEndpoints.mock.calls).toEqual([[URLS]]);
});
