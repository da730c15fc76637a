// The commands that the cluster commands print.
import { expect, test } from "vitest";
import { FakeCluster } from "../../../testing/hosts/cluster.ts";

/** Runs a command while b and c are lost, and returns the one that it prints for a. */
async function printedBy(line: string) {
  const cluster = new FakeCluster();
  cluster.kill("b", "c");
  for (const name of "bc") cluster.host(name).login = "unreachable";
  const { out, err } = await cluster.run(line);
  return /^ {2}etcdctl (.*)$/m.exec(`${out}${err}`)?.[1];
}

test.each([
  [
    "recover --stop=x --stop=y --dry-run --allow-unreadable-secrets --unit=etcd /var/lib/etcd a b c",
    "cluster recover --unit=etcd --dry-run --stop=x --stop=y --allow-unreadable-secrets /var/lib/etcd a",
  ],
  ["recover --yes --hex --user=root:secret a b c", "--user=root cluster recover a"],
  ["recover --from=a a b c", "cluster recover --from=a a"],
  ["recover --from=b a b c", "cluster recover a"],
  ["doctor --unit=etcd --command-timeout=9s a b c", "--command-timeout=9s cluster recover --unit=etcd a"],
])("`cluster %s` prints `%s`", async (typed, printed) => {
  expect(await printedBy(typed)).toBe(printed);
});

test("a printed command has only the flags that it takes", async () => {
  const cluster = new FakeCluster();
  cluster.kill("a", "b", "c");
  const { err } = await cluster.run("recover --stop=x --dry-run --yes -w=simple a b c");
  expect(err).toContain("\n  etcdctl cluster restart --dry-run a b c\n");
});
