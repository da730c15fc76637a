/** Stored data opens whole: each sample in testdata/stored-data was written by a release, with scripts/generate/stored-data.mjs. */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { expect, it } from "vitest";
import { FORMAT_VERSION } from "../../packages/server/src/storage/schema/index-rows.ts";
import { Member, must, temporaryFolder } from "../e2e/harness/processes.ts";
import { describePair, LEASE_ID, ROOT_LOGIN, readEverything, SAMPLES } from "./stored-data.ts";

const samples = fs.readdirSync(SAMPLES);

function unpack(sample: string) {
  const folder = temporaryFolder("stored");
  execFileSync("tar", ["-xzf", path.join(SAMPLES, sample)], { cwd: folder.path });
  const served = JSON.parse(fs.readFileSync(path.join(folder.path, "served.json"), "utf8"));
  return { ...folder, served, dataDir: path.join(folder.path, "data") };
}

it("there is a sample of every format", () => {
  for (let format = 1; format <= FORMAT_VERSION; format++) expect(samples).toContain(`format-${format}.tar.gz`);
});

it.each(samples)("the server serves all of %s, and accepts changes to it", async (sample) => {
  using stored = unpack(sample);
  await using member = await Member.start({ dataDir: stored.dataDir });
  await using client = await connect({ endpoints: member.endpoint, ...ROOT_LOGIN });
  expect(await readEverything(client)).toEqual(stored.served);
  await client.lease.revoke(LEASE_ID);
  const left = stored.served.pairs.filter((pair: string) => pair.endsWith(" lease 0"));
  expect(stored.served.pairs.length - left.length).toBe(2);
  expect((await client.kv.get("", { prefix: true })).kvs.map(describePair)).toEqual(left);
});

it.each(samples)("the tools verify, defragment and migrate %s without a loss", async (sample) => {
  using stored = unpack(sample);
  for (const args of [["verify"], ["defrag"], ["migrate", "--to=bbolt"]]) {
    await must("etcdutl", [...args, "--data-dir", stored.dataDir]);
  }
  await using member = await Member.start({ dataDir: stored.dataDir });
  await using client = await connect({ endpoints: member.endpoint, ...ROOT_LOGIN });
  expect(await readEverything(client)).toEqual(stored.served);
});

it.each(samples.filter((name) => name !== "format-1.tar.gz"))("import reads the export of %s", async (sample) => {
  using stored = unpack(sample);
  await using member = await Member.start({ dataDir: path.join(stored.path, "empty") });
  const args = ["--endpoints", member.endpoint, "import", "export.jsonl", "--ended-leases=grant"];
  await must("etcdctl", args, { cwd: stored.path });
  await using client = await connect({ endpoints: member.endpoint });
  expect((await client.kv.get("", { prefix: true })).kvs.map(describePair)).toEqual(stored.served.pairs);
});

it.each(samples.filter((name) => name.startsWith("repository-")))(
  "the backup in %s is restored and continued",
  async (sample) => {
    using stored = unpack(sample);
    await must("etcdutl", ["verify", "repository"], { cwd: stored.path });
    await must("etcdutl", ["snapshot", "restore", "repository", "--data-dir=restored"], { cwd: stored.path });
    await using member = await Member.start({ dataDir: path.join(stored.path, "restored") });
    await using client = await connect({ endpoints: member.endpoint, ...ROOT_LOGIN });
    expect(await readEverything(client)).toEqual(stored.served);
    const login = `--user=${ROOT_LOGIN.username}:${ROOT_LOGIN.password}`;
    const backup = ["backup", "run", "repository", "--once", "--endpoints", member.endpoint, login];
    await must("etcdctl", backup, { cwd: stored.path });
    await must("etcdutl", ["verify", "repository"], { cwd: stored.path });
  },
);
