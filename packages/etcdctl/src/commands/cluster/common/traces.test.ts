import { ENTRIES_ARGUMENT } from "@etcd-ts/cli/operations";
import { expect, it, vi } from "vitest";
import { FakeCluster } from "../../../testing/hosts/cluster.ts";
import { failure, success } from "../../../testing/hosts/tools.ts";

it.each([
  ["compares with the entries that a host has read again", success("+entries"), ["a\nb\nc", "a\nb+entries\nc"]],
  ["gives no diagnosis if a host cannot read further entries", failure(), ["a\nb\nc"]],
])("cluster doctor %s", async (_, result, expected) => {
  const cluster = new FakeCluster();
  cluster.kill("a", "b", "c");
  const compare = cluster.compare.bind(cluster);
  const etcdutl = cluster.etcdutl.bind(cluster);
  const comparisons = vi
    .spyOn(cluster, "compare")
    .mockImplementation((traces, commits) => compare(traces.replace("+entries", ""), commits))
    .mockReturnValueOnce({ clusters: [], unread: [{ at: 1, request: "marks" }] });
  vi.spyOn(cluster, "etcdutl").mockImplementation((host, args) =>
    `${host.address} ${args}` === `b ${ENTRIES_ARGUMENT},marks` ? result : etcdutl(host, args),
  );

  const { out } = await cluster.run("doctor a b c");
  expect(comparisons.mock.calls.map(([traces]) => traces)).toEqual(expected);
  expect(out.includes("cluster restart")).toBe(result.code === 0);
});
