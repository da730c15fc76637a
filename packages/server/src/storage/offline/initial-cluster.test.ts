import { machineNames } from "@etcd-ts/client/net";
import { expect, it, vi } from "vitest";
import { resolveInitialCluster } from "./initial-cluster.ts";

it("resolveInitialCluster() compares peer URLs by address, and looks up names only if the texts differ", async () => {
  using lookup = vi
    .spyOn(machineNames, "comparableAddressOf")
    .mockImplementation(async (host) => (host === "other" ? "127.0.0.2" : "127.0.0.1"));
  const advertising = (initialAdvertisePeerUrls: string) =>
    resolveInitialCluster({
      name: "a",
      initialCluster: "a=http://a:1",
      initialClusterToken: "t",
      initialAdvertisePeerUrls,
    });
  const same = await advertising("http://a:1");
  expect(lookup).not.toHaveBeenCalled();
  expect(await advertising("http://alias:1")).toEqual(same);
  for (const url of ["http://other:1", "http://alias:2", "https://alias:1"])
    await expect(advertising(url)).rejects.toThrow("resolved urls");
});
