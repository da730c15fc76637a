import { DowngradeAction } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { OLDEST_RELEASE } from "../../lib/releases.ts";
import { Headers } from "../headers.ts";
import { VersionMonitor, type VersionMonitorDeps } from "./version-monitor.ts";

/** Creates the monitor of the leader in a cluster of two; the other member runs version `other`. */
function setUp({ current, other = "3.5.9" }: { readonly current?: string; readonly other?: string }) {
  const proposed: unknown[] = [];
  const cluster = {
    localId: 1n,
    members: () => [{ id: 1n }, { id: 2n }],
    release: OLDEST_RELEASE,
    serverVersion: () => "3.5.36",
    version: () => current,
    downgradeInfo: () => ({ enabled: false, targetVersion: "" }),
  };
  const monitor = new VersionMonitor({
    access: { requireAdmin: async () => {} },
    env: { clock: new VirtualClock(), logger: silentLogger },
    cluster,
    headers: new Headers({ clusterId: 1n, memberId: 1n, currentRevision: () => 9, raftTerm: () => 3 }),
    leadership: { isLocal: true },
    proposals: {
      propose: async (body: unknown) => void proposed.push(body),
      putRecord: async (body: unknown) => void proposed.push(body),
      putV2: async (_path: string, version: string) => void proposed.push(version),
    },
    reads: { linearizable: async () => {} },
    transport: { memberVersion: async () => ({ server: other, cluster: "3.4.0" }) },
  } as unknown as VersionMonitorDeps);
  return { monitor, proposed };
}

it.each([
  [undefined, "3.5.9", ["3.5.0"]],
  ["3.4.0", "3.5.9", ["3.5.0"]],
  ["3.4.0", "3.4.23", []],
  [undefined, "3.6.14", ["3.5.0"]],
  // etcd 3.7 would exit on a v2 request.
  [undefined, "3.7.1", [{ clusterVersionSet: { ver: "3.5.0" } }]],
])("the leader raises version %s only as far as a peer at %s allows", async (current, other, expected) => {
  const { monitor, proposed } = setUp({ ...(current === undefined ? {} : { current }), other });
  const stop = new AbortController();
  const watching = monitor.watchVersion(stop.signal);
  monitor.firstCommitInTerm();
  for (let i = 0; i < 5; i++) await new Promise((resolve) => setImmediate(resolve));
  stop.abort();
  await watching;
  expect(proposed).toEqual(expected);
});

it("downgrade() accepts only the previous minor version as the target", async () => {
  const { monitor, proposed } = setUp({ current: "3.5.0" });
  const enable = (version: string) => monitor.downgrade({ action: DowngradeAction.Enable, version }, {});
  await expect(enable("3.3")).rejects.toMatchObject({ kind: "InvalidDowngradeTargetVersion" });
  expect(await enable("3.4")).toMatchObject({ version: "3.5.0" });
  expect(proposed).toEqual([{ downgradeInfoSet: { enabled: true, ver: "3.4.0" } }]);
});
