import { ClusterChoice } from "@etcd-ts/client/internal";
import { expect, test, vi } from "vitest";
import type { CommandContext } from "../../context.ts";
import { openCluster } from "./cluster.ts";

test("the backup's client follows restores, and starts from the cluster that its repository names", async () => {
  const clusterChoice = new ClusterChoice({ hasSeveral: true, follows: true, warn() {} });
  const connectFully = vi.fn(async () => ({ clusterChoice, client: { endpoints: ["a:1", "b:1"] } }));
  const context = { flags: { changed: () => true }, connectFully } as unknown as CommandContext;

  (await openCluster(context, () => {})).stayWith("cdf818194e3a8c32");
  expect(connectFully).toHaveBeenCalledWith(expect.objectContaining({ cluster: "followed" }));
  expect(clusterChoice.cluster?.clusterId).toBe(0xcdf818194e3a8c32n);
});
