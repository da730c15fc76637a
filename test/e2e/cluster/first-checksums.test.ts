// @module-tag slow
/** Rows that come from a bbolt file have no checksums, so the member compares them with the other members. */
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { freePort, must, ourBin, realBin, run, until } from "../harness/processes.ts";
import { type Slot, TestCluster, threeOfOurs } from "../harness/test-cluster.ts";

const FAST = { heartbeatMs: 50, electionMs: 500 };
const ctl = ({ endpoint }: Slot, ...args: string[]) => must("etcdctl", ["--endpoints", endpoint, ...args]);

async function restore({ slots }: TestCluster, { name, dataDir, peerUrl }: Slot, file: string): Promise<void> {
  const initial = slots.map((slot) => `${slot.name}=${slot.peerUrl}`).join();
  fs.rmSync(dataDir, { recursive: true });
  const flags = [`--name=${name}`, `--data-dir=${dataDir}`, `--initial-advertise-peer-urls=${peerUrl}`];
  await must("etcdutl", ["snapshot", "restore", file, ...flags, `--initial-cluster=${initial}`]);
}

const logOf = (slot: Slot): string => slot.member?.log ?? "";

const untilVerified = (slot: Slot) =>
  until("the member has compared its hash", () => logOf(slot).includes("verified the database"), 120_000);

/** Forwards a peer port, and changes a value in the first snapshot. */
async function startRelay(port: number, targetPort: number) {
  const relay = { isCut: false, isDamaged: false };
  const server = net.createServer((near) => {
    const far = net.connect(targetPort, "127.0.0.1");
    let isSnapshot = false;
    near.on("data", (bytes: Buffer) => {
      if (relay.isCut) return void near.destroy();
      isSnapshot ||= bytes.includes("POST /raft/snapshot");
      const at = isSnapshot && !relay.isDamaged ? bytes.indexOf("balance=1000") : -1;
      if (at >= 0) {
        bytes.write("balance=9000", at);
        relay.isDamaged = true;
      }
      far.write(bytes);
    });
    far.pipe(near);
    near.on("error", () => {}).on("close", () => far.destroy());
    far.on("error", () => {}).on("close", () => near.destroy());
  });
  await once(server.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return relay;
}

test("a member that was restored from another snapshot serves the majority's keys, and keeps its own", async () => {
  await using cluster = await TestCluster.start({ ...FAST, bins: threeOfOurs });
  const [a, , odd] = cluster.slots as [Slot, Slot, Slot];
  const fileOf = (value: string) => path.join(cluster.folder.path, `${value}.db`);
  for (const value of ["older", "newer"]) {
    await ctl(a, "put", "key", value);
    await ctl(a, "snapshot", "save", fileOf(value));
  }
  await Promise.all(cluster.slots.map((slot) => cluster.kill(slot)));
  for (const slot of cluster.slots) await restore(cluster, slot, fileOf(slot === odd ? "newer" : "older"));

  await Promise.all(cluster.slots.map((slot) => cluster.restart(slot)));
  for (const slot of cluster.slots) expect(await ctl(slot, "get", "key")).toBe("key\nolder\n");
  const kept = path.join(odd.dataDir, "member/snap/db.lmdb.diverged.1");
  expect(odd.member?.log).toContain(`"path":${JSON.stringify(kept)}`);
  expect(await must("etcdutl", ["get", kept, "key"])).toContain("newer");
  expect((await run("etcdutl", ["diff", "--keys", fileOf("older"), kept])).stdout).toContain("~ key");
  const restored = path.join(cluster.folder.path, "restored");
  await must("etcdutl", ["snapshot", "restore", kept, "--skip-hash-check", `--data-dir=${restored}`]);
}, 240_000);

test.skipIf(!realBin)(
  "a mixed cluster with auth repairs nothing when a restored voter and a learner start under load and compactions",
  async () => {
    await using cluster = await TestCluster.start({ ...FAST, bins: [ourBin, realBin as string, ourBin] });
    const [a, real, late] = cluster.slots as [Slot, Slot, Slot];
    const file = path.join(cluster.folder.path, "saved.db");
    await ctl(a, "put", "key", "value");
    await ctl(a, "snapshot", "save", file);
    await Promise.all(cluster.slots.map((slot) => cluster.kill(slot)));
    for (const slot of cluster.slots) await restore(cluster, slot, file);
    await Promise.all([a, real].map((slot) => cluster.restart(slot)));
    await ctl(a, "user", "add", "root:secret");
    await ctl(a, "auth", "enable");

    const asRoot = (...args: string[]) => ctl(a, "--user=root:secret", ...args);
    let isLoaded = true;
    const load = (async () => {
      while (isLoaded) {
        const { header } = JSON.parse(await asRoot("put", "load", "x", "-w", "json"));
        await asRoot("compaction", `${header.revision}`);
      }
    })();
    try {
      await cluster.launch(late);
      await untilVerified(late);
    } finally {
      isLoaded = false;
      await load;
    }

    await asRoot("auth", "disable");
    const learner = await cluster.addMember(ourBin, { isLearner: true });
    await cluster.launch(learner);
    await untilVerified(learner);
    expect(cluster.logs(10_000)).not.toMatch(/keys differ|differ from the majority/);
  },
  240_000,
);

test("a running follower gives no reader or watcher a value that was damaged in the leader's snapshot", async () => {
  const hiddenPort = await freePort();
  await using cluster = await TestCluster.start({
    ...FAST,
    bins: threeOfOurs,
    flags: ["--snapshot-count=20", "--experimental-snapshot-catchup-entries=5"],
  });
  const [a, , follower] = cluster.slots as [Slot, Slot, Slot];
  await cluster.moveLeader(a);
  await follower.member?.stop();
  const relay = await startRelay(follower.peerPort, hiddenPort);
  follower.flags = [...follower.flags, `--listen-peer-urls=http://127.0.0.1:${hiddenPort}`];
  await cluster.restart(follower);

  const seen = new Set<string>();
  const watcher = net.connect(follower.clientPort, "127.0.0.1").on("error", () => {});
  onTestFinished(() => void watcher.destroy());
  const body = JSON.stringify({ create_request: { key: btoa("account") } });
  let watched = "";
  watcher.on("data", (bytes) => (watched += bytes));
  watcher.write(`POST /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
  await until("the watch exists", () => watched.includes('"created":true'));

  // The follower gets entries over streams that it opens, so it must be frozen until the leader has closed those.
  const logStart = logOf(a).length;
  cluster.pause(follower);
  relay.isCut = true;
  const isLost = (line: string) => line.includes("lost TCP streaming") && line.includes("stream-writer-type");
  await until(
    "the leader has closed both streams",
    () => logOf(a).substring(logStart).split("\n").filter(isLost).length >= 2,
  );
  const client = await cluster.client;
  client.setEndpoints([a.endpoint]);
  await ctl(a, "put", "account", "balance=1000");
  for (let i = 0; i < 60; i++) await client.put(`filler/${i}`, "x");
  relay.isCut = false;
  cluster.resume(follower);

  await until(
    "the follower serves the value",
    async () => {
      const args = ["--endpoints", follower.endpoint, "get", "account", "--consistency=s", "--print-value-only"];
      const value = (await run("etcdctl", args)).stdout.trim();
      if (value !== "") seen.add(value);
      return value !== "";
    },
    120_000,
  );
  expect(relay.isDamaged).toBe(true);
  expect([...seen]).toEqual(["balance=1000"]);
  expect(watched).not.toContain(btoa("balance=9000"));
}, 240_000);
