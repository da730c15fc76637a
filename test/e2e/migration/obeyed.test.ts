/** An operator obeys the sentences of an upgrade in their order, and a client can write after every stop. */
import fs from "node:fs";
import { describe, expect, it } from "vitest";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { WriteLoad } from "../harness/load.ts";
import { httpRequest, realBin, repoRoot } from "../harness/processes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";

/** Takes each step at the place where the text first asks for it. */
async function obey(text: string, ...steps: readonly [RegExp, () => Promise<unknown>][]): Promise<void> {
  for (const [words] of steps) expect(text).toMatch(words);
  for (const [, step] of steps.toSorted(([a], [b]) => text.search(a) - text.search(b))) await step();
}

async function startWithV2(query = "") {
  const cluster = await TestCluster.start({ bins: Array(3).fill(realBin), flags: ["--enable-v2"] });
  const [a, b, c] = cluster.slots as [Slot, Slot, Slot];
  await httpRequest(`http://${c.endpoint}/v2/keys/old?value=x${query}`, { method: "PUT", timeout: 30_000 });
  const load = await WriteLoad.start({ endpoints: [a.endpoint, b.endpoint, c.endpoint], workers: 1, pauseMs: 20 });
  for (const slot of cluster.slots) slot.flags = slot.flags.filter((flag) => flag !== "--enable-v2");

  const stop = async (...slots: Slot[]): Promise<void> => {
    for (const slot of slots) await slot.member?.stop();
    expect(cluster.running).toHaveLength(2);
    await load.writes(3);
  };
  const restartInTurn = async (slots: readonly Slot[], between?: (slot: Slot) => Promise<unknown>): Promise<void> => {
    for (const slot of slots) {
      await stop(slot);
      await between?.(slot);
      await cluster.restart(slot);
    }
  };
  const dispose = async (): Promise<void> => {
    await load[Symbol.asyncDispose]();
    await cluster[Symbol.asyncDispose]();
  };
  return { cluster, a, b, c, stop, restartInTurn, [Symbol.asyncDispose]: dispose };
}

const migrate = ({ dataDir }: Slot, ...flags: string[]) =>
  runInstalled("etcdutl", ["migrate", "--data-dir", dataDir, "--target-version=3.6", ...flags]);

describe.skipIf(!realBin)("three stock members keep their quorum", () => {
  it.each([
    ["has removed an obstacle", "", ["--drop-v2-keys"]],
    ["has refused", "&ttl=9999", []],
    ["has checked a stopped member", "", ["--dry-run"]],
  ])("after migrate %s", async (_, query, flags) => {
    await using site = await startWithV2(query);
    const { a, b, c, restartInTurn } = site;
    await site.stop(c);
    const { stderr } = await migrate(c, ...flags);
    const run = ({ dataDir }: Slot) => followAdvice(stderr, { only: /--data-dir/, values: { [c.dataDir]: dataDir } });
    await obey(
      stderr,
      [/start it with 3\.5/, () => restartInTurn([c], run)],
      [/stop (one member|the next)/i, () => restartInTurn([a, b], run)],
    );
    for (const slot of [a, b, c])
      expect(await migrate(slot, "--dry-run")).toMatchObject({
        code: 0,
        stderr: expect.not.stringContaining("send such"),
      });
  });

  it("after a member has exited on a v2 request", async () => {
    await using site = await startWithV2();
    await site.stop(site.c);
    const page = fs.readFileSync(`${repoRoot}/docs/operating/upgrade-etcd.md`, "utf8");
    await obey(
      /detected disallowed v2 WAL.*/.exec(page)?.[0] ?? "",
      [/start etcd 3\.5/i, () => site.cluster.restart(site.c)],
      [/remove `--enable-v2`/i, () => site.restartInTurn([site.a, site.b])],
    );
  });

  it("when doctor asks each of them for a restart", async () => {
    await using site = await startWithV2();
    const words = [`--endpoints=${site.a.endpoint}`, "doctor", "--interval=100ms", "--target-version=3.6", "-w=json"];
    const { stdout } = await runInstalled("etcdctl", words);
    await obey(stdout, [/one member at a time/, () => site.restartInTurn(site.cluster.slots)]);
    expect((await runInstalled("etcdctl", words)).stdout).not.toContain("Restart");
  });
});
