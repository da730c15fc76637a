/** `etcdctl cluster restart` of a stopped member of the real etcd, beside members whose hosts it cannot read. */
import { describe, expect, it } from "vitest";
import { realBin } from "../harness/processes.ts";
import { StandInHosts } from "../harness/stand-in-hosts.ts";

describe.runIf(process.platform === "linux" && realBin)("cluster restart of one stopped member", () => {
  it("compares its hash after a compaction, and without a leader needs a person, who can save the running member", async () => {
    await using hosts = await StandInHosts.start(3, realBin);
    const { cluster } = hosts;
    const [, second, third] = cluster.slots;
    const restart = (...flags: string[]) => hosts.etcdctl(["cluster", "restart", ...flags, "m3"]);
    for (const name of ["m1", "m2"]) hosts.write(`${name}/denied`, "");
    await third!.member!.stop();
    for (const words of ["put key 1", "put key 2", "compact --physical 3", "put key 3"])
      expect((await hosts.etcdctl(words.split(" "))).code).toBe(0);

    const started = await restart("--yes");
    expect([started.code, started.stdout], started.stderr).toEqual([0, expect.not.stringContaining("Warning")]);

    for (const slot of [second!, third!]) await cluster.kill(slot);
    const refused = await restart("--yes");
    expect([refused.code, third!.member?.isRunning]).toEqual([1, expect.toBeOneOf([false, undefined])]);
    const [save = ""] = /env .* snapshot save .*/.exec(refused.stderr) ?? [];
    expect((await hosts.sh(save.replace(" etcdctl ", " etcdctl-ts "))).code).toBe(0);
    const status = await hosts.etcdctl(["snapshot", "status", "m1-before-restart.db", "-w=json"]);
    expect(JSON.parse(status.stdout).revision).toBe(4);

    expect((await restart()).code).toBe(0);
    const env = { ETCDCTL_ENDPOINTS: third!.endpoint };
    expect((await hosts.etcdctl(["get", "key", "--print-value-only"], { env })).stdout).toBe("3\n");
  });
});
