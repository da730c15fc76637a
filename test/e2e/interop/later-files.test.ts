/** Runs the offline tools on files of etcd 3.6.14 and 3.7.1, and expects the values that those versions reported. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { freePort, Member, must, ourBin, realBin, runFile, temporaryFolder } from "../harness/processes.ts";

const RECORDED = path.join(import.meta.dirname, "../testdata/later-etcd");

it.each(["3.6", "3.7"])("the offline tools give the recorded results on the files of etcd %s", async (version) => {
  using folder = temporaryFolder("later-files");
  const cwd = folder.path;
  const { saved, restarted } = JSON.parse(fs.readFileSync(path.join(RECORDED, `etcd-${version}.json`), "utf8"));
  expect(await runFile("tar", ["-xzf", path.join(RECORDED, `etcd-${version}.tar.gz`)], { cwd })).toMatchObject({
    code: 0,
  });
  const utl = (line: string): Promise<string> => must("etcdutl", line.split(" "), { cwd });
  const hashOf = async (file: string): Promise<number> => Number.parseInt(await utl(`hashkv ${file}`), 10);

  expect(JSON.parse(await utl("snapshot status saved.db -w json"))).toEqual(saved["snapshot status"]);
  expect(await hashOf("saved.db")).toBe(saved.hashkv[0].hash);
  expect(await utl("verify a")).toMatch(/^clean$/m);
  const inspected = await utl("inspect a b c d");
  for (const { ID } of restarted.members) expect(inspected).toContain(ID);

  await utl("defrag --data-dir=b");
  await utl("salvage b --output=salvaged.db");
  expect(await hashOf("salvaged.db")).toBe(restarted.hashkv[0].hash);

  const peerPort = await freePort();
  const peer = `http://127.0.0.1:${peerPort}`;
  await utl(
    `snapshot restore salvaged.db --data-dir=a --replace --name=a --initial-cluster=a=${peer} --initial-advertise-peer-urls=${peer}`,
  );
  const bin = realBin ?? ourBin;
  await using member = await Member.start({ dataDir: path.join(cwd, "a"), name: "a", peerPort, bin });
  const get = `--endpoints=${member.endpoint} --user=app:pw --dial-timeout=30s --command-timeout=30s get /app/ --prefix -w json`;
  expect(JSON.parse(await must("etcdctl", get.split(" "), { bin })).kvs).toEqual(restarted.get.kvs);
});
