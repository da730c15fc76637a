/** Defragmentation and diagnosis beside other work: a snapshot download, a compaction, writes, and a busy member. */
import { spawn } from "node:child_process";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { Maintenance } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { cleanEnvironment, Member, must, ourBin, realBin, run, temporaryFolder, until } from "../harness/processes.ts";
import { fillProduction, PRODUCTION_BYTES } from "../harness/production-data.ts";
import { SecondClient } from "../harness/second-client.ts";
import { TestCluster } from "../harness/test-cluster.ts";

const bin = realBin ?? ourBin;

/** Starts etcdctl, and collects its output while it runs. */
function started(...args: string[]) {
  const child = spawn(path.join(ourBin, "etcdctl"), args, { env: cleanEnvironment({}) });
  const state = {
    child,
    output: "",
    code: undefined as number | null | undefined,
    [Symbol.dispose]: () => child.kill("SIGKILL"),
  };
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (piece) => (state.output += piece));
  child.on("close", (code) => (state.code = code));
  return state;
}

it.skipIf(!realBin)("defrag --when waits for a slow snapshot download, and writes go on meanwhile", async () => {
  using folder = temporaryFolder("window");
  await using member = await Member.start({
    bin,
    dataDir: path.join(folder.path, "member"),
    flags: ["--unsafe-no-fsync"],
  });
  await using client = await connect({ endpoints: member.endpoint });
  await fillProduction(client, { bytes: 4 * PRODUCTION_BYTES.small });
  await using downloader = await connect({ endpoints: member.endpoint });
  const download = downloader.serverStream(Maintenance.methods.snapshot, {});
  await download.next();
  using defrag = started(`--endpoints=${member.endpoint}`, "defrag", "--cluster", "--when=size > 0");
  await until("the command waits", () => defrag.output.includes("waiting until it has sent a snapshot"));
  await client.put("written", "meanwhile");
  for await (const _ of download);
  await until("the command ends", () => defrag.code !== undefined);
  expect([defrag.code, defrag.output]).toEqual([0, expect.stringContaining("on 1 of 1 members")]);
});

it.skipIf(!realBin)("defrag waits for a busy one of its endpoints, and names it when it is interrupted", async () => {
  using folder = temporaryFolder("window");
  await using member = await Member.start({
    bin,
    dataDir: path.join(folder.path, "member"),
    flags: ["--unsafe-no-fsync"],
  });
  await using client = await connect({ endpoints: member.endpoint });
  await fillProduction(client, { bytes: 4 * PRODUCTION_BYTES.small });
  // etcd cannot end a defragmentation during a download.
  await client.serverStream(Maintenance.methods.snapshot, {}).next();
  using defrag = started(`--endpoints=${member.endpoint},${member.clientUrl}`, "--command-timeout=2s", "defrag");
  await until("the command waits", () => defrag.output.includes("Waiting until"));
  defrag.child.kill("SIGTERM");
  await until("the command ends", () => defrag.code !== undefined);
  expect(defrag.child.signalCode).toBe("SIGTERM");
  expect(defrag.output).toContain(`Interrupted: ${member.endpoint} may still be busy`);
});

it.each([...new Set([bin, ourBin])])("defrag --when measures after a running compaction (%s)", async (bin) => {
  using folder = temporaryFolder("window");
  const slow = ["--experimental-compaction-batch-limit=100", "--experimental-compaction-sleep-interval=100ms"];
  await using member = await Member.start({
    bin,
    dataDir: path.join(folder.path, "member"),
    flags: ["--unsafe-no-fsync", ...slow],
  });
  await using client = await connect({ endpoints: member.endpoint });
  const { revision } = await fillProduction(client, { bytes: PRODUCTION_BYTES.small });
  const defrag = (...args: string[]) =>
    must("etcdctl", [`--endpoints=${member.endpoint}`, "defrag", "--cluster", ...args, "-w", "json"]);
  await defrag("--when=size > 0");
  await client.kv.compact(revision);
  const [{ beforeBytes, afterBytes }] = JSON.parse(await defrag("--when=free > 25%")).defragmented;
  expect(afterBytes).toBeLessThan(0.7 * beforeBytes);
});

it("defrag --cluster starts on no other member while one has not answered, but goes on after one that is down", async () => {
  await using cluster = await TestCluster.start({ bins: [bin, bin, bin] });
  const [first, second, third] = cluster.slots.toSorted((a, b) => (a.id! < b.id! ? -1 : 1));
  await cluster.moveLeader(third!);
  cluster.pause(first!);
  const args = [`--endpoints=${third!.endpoint}`, "--command-timeout=3s", "defrag", "--cluster"];
  using defrag = started(...args);
  await until("the command waits", () => defrag.output.includes("Waiting until"));
  expect(defrag.output).toContain("(context deadline exceeded)");
  expect(defrag.output).not.toContain("Finished");
  cluster.resume(first!);
  await until("the command ends", () => defrag.code !== undefined);
  expect([defrag.code, defrag.output]).toEqual([
    1,
    expect.stringContaining(`Finished defragmenting etcd member[http://${second!.endpoint}]`),
  ]);
  await cluster.kill(first!);
  expect((await run("etcdctl", args)).stdout.match(/Finished/g)).toHaveLength(2);
});

it("doctor finds no difference between members under writes and compactions", async () => {
  await using cluster = await TestCluster.start({
    bins: [bin, ourBin, bin],
    flags: ["--auto-compaction-mode=periodic", "--auto-compaction-retention=1s"],
  });
  await using _second = new SecondClient(await cluster.client, { pauseMs: 1 });
  for (const flags of [[], ["--hashes"], [], ["--hashes"]]) {
    const args = [`--endpoints=${cluster.slots[0]!.endpoint}`, "doctor", "--interval=10ms", "-w", "json", ...flags];
    const { findings } = JSON.parse((await run("etcdctl", args)).stdout);
    expect(findings.filter(({ step }: { step: string }) => step === "data")).toEqual([]);
  }
});
