/** The operator's main job on three members with TLS and auth: list, save, restore and defragment. */
import fs from "node:fs";
import path from "node:path";
import { gunzipSync } from "node:zlib";
import { expect } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { allocateMembers } from "../harness/cluster.ts";
import { freePort, Member, must, ourBin, sharedFolder, temporaryFolder, until } from "../harness/processes.ts";

/** The snapshot of a control plane of Kubernetes 1.34. Without it, the job runs on the keys that it writes. */
const KUBERNETES = sharedFolder && path.join(sharedFolder, "cases/kubernetes/files/k8s-1.34.3.db.gz");

/** @param bins the folders of the tools and of the server */
export async function mainJob({ tools, server }: { readonly tools: string; readonly server: string }): Promise<void> {
  using folder = temporaryFolder("main-job");
  const cwd = folder.path;
  const authority = await Authority.create(cwd);
  const { certFile, keyFile } = await authority.issue("member", "member");
  const configs = await allocateMembers(cwd, [server, server, server]);
  const urls = await Promise.all(configs.map(async () => `https://127.0.0.1:${await freePort()}`));
  const peers = configs.map(({ peerPort }) => `https://127.0.0.1:${peerPort}`);
  const initial = `--initial-cluster=${configs.map(({ name }, i) => `${name}=${peers[i]}`)}`;
  const identity = (i: number, round: string): string[] => [
    ...[`--name=${configs[i]?.name}`, `--data-dir=${round}-${i}`, `--initial-advertise-peer-urls=${peers[i]}`],
    ...[initial, `--initial-cluster-token=${round}`],
  ];
  const tls = ["", "peer-"].flatMap((side) => [
    ...[`--${side}cert-file=${certFile}`, `--${side}key-file=${keyFile}`],
    ...[`--${side}trusted-ca-file=${authority.caFile}`, `--${side}client-cert-auth`],
  ]);
  const env = { ETCDCTL_CACERT: authority.caFile, ETCDCTL_CERT: certFile, ETCDCTL_KEY: keyFile };
  let login: string[] = [];
  const ctl = (line: string, endpoints = urls, bin = tools): Promise<string> =>
    must(
      "etcdctl",
      [`--endpoints=${endpoints}`, "--dial-timeout=30s", "--command-timeout=30s", ...login, ...line.split(" ")],
      { bin, cwd, env },
    );

  async function start(round: string, snapshot: string | undefined): Promise<AsyncDisposable> {
    const members: Member[] = [];
    for (const [i, config] of configs.entries()) {
      if (snapshot)
        await must("etcdutl", ["snapshot", "restore", snapshot, ...identity(i, round)], { bin: tools, cwd });
      // The plain port is for the harness's health check.
      const listen = `--listen-client-urls=${urls[i]},http://127.0.0.1:${config.clientPort}`;
      const addresses = [listen, `--advertise-client-urls=${urls[i]}`, `--listen-peer-urls=${peers[i]}`];
      const flags = [...identity(i, round), ...addresses, ...tls, "--bcrypt-cost=4"];
      members.push(await Member.launch({ ...config, flags }));
    }
    await Promise.all(members.map((member) => member.ready()));
    return { [Symbol.asyncDispose]: () => Promise.all(members.map((member) => member.kill())).then(() => {}) };
  }

  const hasInput = KUBERNETES !== undefined && fs.existsSync(KUBERNETES);
  if (hasInput) fs.writeFileSync(path.join(cwd, "input.db"), gunzipSync(fs.readFileSync(KUBERNETES)));
  let revision = 0;
  /** Returns the one hash of all members. Leases may expire meanwhile, so all reads are at one revision. */
  const hash = (): Promise<number> =>
    until("the members have the same hash", async () => {
      const answers = JSON.parse(await ctl(`endpoint hashkv --rev=${revision} -w json`)) as {
        HashKV: { hash: number };
      }[];
      const hashes = new Set(answers.map(({ HashKV }) => HashKV.hash));
      return answers.length === 3 && hashes.size === 1 && [...hashes][0];
    });
  const list = async (bin = tools) => JSON.parse(await ctl(`get --prefix / --rev=${revision} -w json`, urls, bin)).kvs;

  let before: { hash: number; kvs: unknown[] };
  {
    await using _cluster = await start("old", hasInput ? "input.db" : undefined);
    for (const line of ["user add root:top", "user grant-role root root", "auth enable"]) await ctl(line);
    login = ["--user=root:top"];
    revision = JSON.parse(await ctl("put /config/color blue -w json")).header.revision;
    before = { hash: await hash(), kvs: await list() };
    expect(before.kvs.length).toBeGreaterThan(hasInput ? 300 : 0);
    expect(await list(server)).toEqual(before.kvs);
    await ctl("snapshot save saved.db", urls.slice(0, 1));
    expect((await ctl("defrag --cluster")).match(/^Finished defragmenting/gm)).toHaveLength(3);
    expect(await hash()).toBe(before.hash);
  }
  const status = await must("etcdutl", ["snapshot", "status", "saved.db", "-w", "json"], { bin: tools, cwd });
  expect(JSON.parse(status).revision).toBeGreaterThanOrEqual(revision);
  {
    await using _cluster = await start("new", "saved.db");
    expect({ hash: await hash(), kvs: await list() }).toEqual(before);
    expect(await ctl("auth status")).toContain("Authentication Status: true");
  }
  // etcd's etcdutl cannot open the database of this server.
  if (server === ourBin && tools !== ourBin) return;
  for (const i of configs.keys()) await must("etcdutl", ["defrag", `--data-dir=new-${i}`], { bin: tools, cwd });
  await using _cluster = await start("new", undefined);
  expect(await hash()).toBe(before.hash);
}
