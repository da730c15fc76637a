/** Two clusters of the real etcd with authentication, neither of which takes the other's token. */
import { expect, it } from "vitest";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { must, realBin, until } from "../harness/processes.ts";
import { call, type Machine, Site } from "./site.ts";

it.skipIf(!realBin)("doctor saves a restored member and the old majority, also with authentication", async () => {
  await using site = await Site.create();
  const { all, cwd } = site;
  const [a, b] = all as [Machine, Machine];
  for (const machine of all) machine.flags = ["--bcrypt-cost=4", "--election-timeout=1000"];
  await site.start();
  await site.write(all, "old", 60);
  await site.saveBackup(a);
  await site.kill([a]);
  await site.restore(a, [a], "alone");
  await site.start([a]);
  await site.write([a], "since", 1);
  await site.write([b], "old", 1);
  for (const { url } of [a, b]) {
    await until("authentication is on", async () => {
      await call(url, "auth/user/add", { name: "root", password: "top" }).catch(() => {});
      await call(url, "auth/user/grant", { user: "root", role: "root" });
      return call(url, "auth/enable");
    });
  }
  const env = { ETCDCTL_ENDPOINTS: b.url, ETCDCTL_USER: "root:top" };
  const { findings } = await until("doctor counts the keys of both", async () => {
    const words = ["doctor", "--interval=10ms", "--command-timeout=2s", "-w", "json"];
    const report = JSON.parse((await runInstalled("etcdctl", words, { env })).stdout);
    return `${report.clusters.map(({ keys }: { keys: number }) => keys)}` === "61,62" && report;
  });
  const commands: string[] = findings.map(({ command }: { command: string }) => command);
  expect(commands.join()).not.toContain("member replace");
  await followAdvice(commands, { cwd, env, only: /snapshot save/ });
  expect(await must("etcdutl", ["get", String(/cluster-2\S+/.exec(commands.join())), "/since/0"], { cwd })).toContain(
    "/since/0",
  );
});
