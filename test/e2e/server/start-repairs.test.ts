/** Starts with a wrong list of free pages, or with a damaged database from the leader. */
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { listUsedPageAsFree } from "../../../packages/server/src/storage/testing/free-list.ts";
import { ctl } from "../harness/cluster.ts";
import { databaseOf } from "../harness/flips.ts";
import { PageLedger } from "../harness/pages.ts";
import { hashKv, Member, must, repoRoot, run, temporaryFolder } from "../harness/processes.ts";
import { type Slot, TestCluster, threeOfOurs } from "../harness/test-cluster.ts";

const preload = (name: string): string => `--require="${path.join(repoRoot, "test/e2e/harness", name)}"`;
const killAtRename = (ending: string): Record<string, string> => ({
  NODE_OPTIONS: preload("kill-at-rename.cjs"),
  KILL_AT_RENAME: ending,
});

test("a lone member whose free list has a page in use rewrites its file, also after a full disk and a kill", async () => {
  using folder = temporaryFolder("free-list");
  const dataDir = path.join(folder.path, "data");
  const file = databaseOf({ dataDir });
  const snapshot = path.join(repoRoot, "test/conformance/testdata/fixtures/small.db");
  await must("etcdutl", ["snapshot", "restore", snapshot, `--data-dir=${dataDir}`]);
  const served = (member: Member) => Promise.all([ctl(member, "get", "", "--prefix"), hashKv(member)]);
  await using first = await Member.start({ dataDir });
  await ctl(first, "put", "late", "write");
  const before = await served(first);
  await first.stop();
  listUsedPageAsFree(file);
  const harmed = fs.readFileSync(file);
  expect((await run("etcdutl", ["verify", dataDir])).stdout).toContain("is listed as free");
  const ledger = new PageLedger();
  ledger.add({ name: "default", dataDir });
  expect(() => ledger.settle(() => {})).toThrow("is listed as free");

  const env = { NODE_OPTIONS: preload("tight-disk.cjs"), TIGHT_DISK_FILE: file, TIGHT_DISK_BYTES: "8192" };
  await using short = await Member.launch({ dataDir, env });
  await short.ended();
  expect(short.log).toMatch(/has all its rows.* \d+ kB are needed/);
  await using killed = await Member.launch({ dataDir, env: killAtRename(".tmp.defrag") });
  await killed.ended();
  expect(killed.process.signalCode).toBe("SIGKILL");
  expect(fs.readFileSync(file).equals(harmed)).toBe(true);

  await using repaired = await Member.start({ dataDir });
  expect(await served(repaired)).toEqual(before);
  expect(repaired.log.match(/free pages|damage|defragment/g)).toEqual(["damage"]);
  await ctl(repaired, "put", "next", "write");
  await repaired.stop();
  expect(await run("etcdutl", ["verify", dataDir])).toMatchObject({ code: 0 });
  expect(fs.readdirSync(path.dirname(file)).filter((name) => /tmp|damaged/.test(name))).toEqual([]);
}, 240_000);

test("a follower rewrites its own file, and names a damaged database from the leader with its cure", async () => {
  let env: Record<string, string> = {};
  const flags = ["--snapshot-count=5", "--experimental-snapshot-catchup-entries=2"];
  await using cluster = await TestCluster.start({ bins: threeOfOurs, flags, env: async () => env });
  const leader = await cluster.leader();
  const follower = cluster.slots.find((slot) => slot !== leader) as Slot;
  const client = await cluster.client;
  const put = () => client.put("key", "value", { endpoint: leader.endpoint, timeoutMs: 60_000 });
  await put();
  await cluster.settledHash();
  await follower.member?.stop();
  listUsedPageAsFree(databaseOf(follower));
  await cluster.restart(follower);
  expect(follower.member?.log).toContain("rewriting the database");
  await cluster.settledHash();

  await follower.member?.stop();
  const compactions = (): number => leader.member?.log.split("compacted Raft logs").length ?? 0;
  for (const before = compactions(); compactions() < before + 3;) await put();
  // The snapshot is then in the WAL, but its conversion is not installed yet.
  env = killAtRename(".lmdb");
  await (await cluster.launch(follower)).ended();
  env = {};
  const snapDir = path.dirname(databaseOf(follower));
  const received = path.join(snapDir, fs.readdirSync(snapDir).find((name) => name.endsWith(".snap.db")) as string);
  fs.writeFileSync(received, fs.readFileSync(received).fill(0, 8192));
  const refused = await cluster.launch(follower);
  await refused.ended();
  expect(refused.log).toContain(`"failed to recover v3 backend from snapshot","error":"${received}, which came from`);
  expect(refused.log).toContain("move it out of the data directory and start the member");
  fs.renameSync(received, path.join(cluster.folder.path, "moved"));
  await cluster.restart(follower);
  await cluster.settledHash();
}, 240_000);
