/** Each state in which a stock member stays full has a next step, and that step works. */
import fs from "node:fs";
import { connect } from "@etcd-ts/client";
import { describe, expect, it } from "vitest";
import { followAdvice, runInstalled, serves } from "../harness/advice.ts";
import { ctl } from "../harness/cluster.ts";
import { freePort, Member, must, ourBin, realBin, temporaryFolder } from "../harness/processes.ts";
import { hasSmallDisks, smallDisk } from "../harness/small-disk.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";
import { TestCluster } from "../harness/test-cluster.ts";

const bin = realBin as string;

async function screen(program: string, ...words: string[]): Promise<string> {
  const terminal = new Terminal([`${ourBin}/${program}`, ...words], { NO_COLOR: "1" });
  expect(await terminal.end()).toBe(0);
  return terminal.shown.replaceAll(/\s+/g, " ");
}

describe.skipIf(!realBin)("a stock member", () => {
  it("is freed of the markers of a large deletion", async () => {
    await using cluster = await TestCluster.start({ bins: [bin], flags: ["--quota-backend-bytes=1000000"] });
    const client = await cluster.client;
    const slot = cluster.slots[0]!;
    const env = { ETCDCTL_ENDPOINTS: slot.endpoint };
    // The markers of these keys take 90% of the quota. Above the quota, the command would give other advice.
    for (let n = 0; n < 5700;) {
      const puts = Array.from({ length: 50 }, () => client.put(`/jobs/${String(n++).padStart(90, "0")}`, "done"));
      await Promise.allSettled(puts);
      await client.maintenance.hashKv({ endpoint: slot.endpoint });
    }
    await expect(client.put("/large", "v".repeat(500_000))).rejects.toThrow("database space exceeded");
    const recover = async (): Promise<string> => (await runInstalled("etcdctl", ["space", "recover"], { env })).stderr;
    expect(await recover()).toContain("Delete keys");

    await must("etcdctl", ["del", "--prefix", "/jobs/"], { env });
    const advice = await recover();
    expect(advice + (await recover())).not.toContain("Delete keys");
    await followAdvice(advice, { env, before: (command) => command.includes("recover") && serves(slot) });
    expect((await client.maintenance.status({ endpoint: slot.endpoint })).dbSize).toBeLessThan(100_000);
  });

  it.skipIf(!hasScript)("is told of its history, which the manual drops while it is stopped", async () => {
    await using cluster = await TestCluster.start({ bins: [bin], flags: ["--backend-batch-limit=1"] });
    const client = await cluster.client;
    const slot = cluster.slots[0]!;
    const at = `--endpoints=${slot.endpoint}`;
    const mentions = async (): Promise<boolean[]> => {
      const texts = [await screen("etcdctl", at, "space"), await screen("etcdctl", at, "defrag", "--when=size>0")];
      await slot.member?.stop();
      texts.push(await screen("etcdutl", "defrag", "--data-dir", slot.dataDir));
      return texts.map((text) => text.includes("history"));
    };
    for (let n = 0; n < 100; n++) await client.put(`key${n % 15}`, "v".repeat(100_000));
    expect((await runInstalled("etcdctl", [at, "space"])).stderr).toContain("history");
    expect((await runInstalled("etcdctl", [at, "defrag", "--cluster", "--when=free>30%"])).stderr).toContain("history");
    expect(await mentions()).toEqual([true, true, true]);

    const values = { "/mnt/spare": cluster.folder.path, "/var/lib/etcd": slot.dataDir };
    await followAdvice({ page: "docs/operating/space.md" }, { only: /--compact/, values });
    const file = `${cluster.folder.path}/compacted.db`;
    await must("etcdutl", ["snapshot", "restore", file, "--data-dir", slot.dataDir, "--replace"]);
    await cluster.restart(slot);
    expect((await must("etcdctl", [at, "get", "--prefix", "key", "--keys-only"])).match(/key/g)).toHaveLength(15);
    // etcdutl remarks on any file that stays large, because measuring its history would prolong the member's stop.
    expect(await mentions()).toEqual([false, false, true]);
  });

  it.skipIf(!hasSmallDisks)("is defragmented although its disk has no room for the copy", async () => {
    using folder = temporaryFolder("no-room");
    using disk = await smallDisk(`${folder.path}/disk`, 200_000_000, bin);
    const options = { dataDir: `${folder.path}/disk/data`, bin: disk.bin, clientPort: await freePort() };
    await using member = await Member.start(options);
    const env = { ETCDCTL_ENDPOINTS: member.endpoint };
    await using client = await connect({ endpoints: [member.endpoint] });
    for (let n = 0; n < 400; n++) await client.put(`key${n % 200}`, "v".repeat(20_000));
    await client.maintenance.hashKv({ endpoint: member.endpoint });
    await disk.shell("fallocate -l $(($(df -B1 --output=avail . | tail -1) - 2500000)) filler");
    const recover = ["space", "recover", "--without-alarm"];
    expect((await runInstalled("etcdctl", recover, { env })).stderr).toMatch(
      /stop only that member.*etcdutl-ts defrag/,
    );

    await member.stop();
    expect(await disk.shell(`"${ourBin}/etcdutl" defrag --data-dir data`)).toMatchObject({ code: 0 });
    expect(fs.readdirSync(`${disk.root}/data/member/snap`).join()).not.toContain("db.tmp");
    await using restarted = await Member.start(options);
    await ctl(restarted, ...recover);
    await serves(restarted);
  });

  it.each(["http", "https"])("whose %s pages have their own port gets one line from doctor", async (scheme) => {
    using folder = temporaryFolder("grpc-only");
    const endpoint = `${scheme}://127.0.0.1:${await freePort()}`;
    const flags = [
      "--auto-tls",
      `--listen-client-urls=${endpoint}`,
      `--advertise-client-urls=${endpoint}`,
      `--listen-client-http-urls=${scheme}://127.0.0.1:${await freePort()}`,
    ];
    await using _ = await Member.launch({ dataDir: `${folder.path}/data`, bin, flags });
    const trust = "--insecure-skip-tls-verify";
    await serves({ endpoint }, trust);
    const words = [`--endpoints=${endpoint}`, trust, "doctor", "--interval=100ms", "--target-version=3.6", "-w=json"];
    expect(JSON.parse((await runInstalled("etcdctl", words)).stdout).notChecked).toEqual([
      expect.stringMatching(/serves only gRPC.*--metrics-urls/),
      expect.stringContaining("environment variables"),
    ]);
  });
});
