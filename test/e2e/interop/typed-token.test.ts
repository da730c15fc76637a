import path from "node:path";
import { expect, it } from "vitest";
import { freePort, hashKv, Member, must, realBin, temporaryFolder } from "../harness/processes.ts";

it.skipIf(!realBin)("members of two runs of --all agree, if both have the same token and --bump-revision", async () => {
  using folder = temporaryFolder("typed-token");
  const at = (name: string) => path.join(folder.path, name);
  const bin = realBin!;
  const ctl = (member: Member, ...words: string[]) =>
    must("etcdctl", [`--endpoints=${member.endpoint}`, "--command-timeout=60s", ...words], { bin });
  {
    await using old = await Member.start({ bin, dataDir: at("old") });
    await ctl(old, "put", "saved", "1");
    await ctl(old, "snapshot", "save", at("s.db"));
  }
  const peers = [
    { name: "a", peerPort: await freePort() },
    { name: "b", peerPort: await freePort() },
  ];
  const cluster = peers.map(({ name, peerPort }) => `${name}=http://127.0.0.1:${peerPort}`).join(",");
  const all = ["snapshot", "restore", at("s.db"), "--all", `--initial-cluster=${cluster}`, "--initial-cluster-token=t"];
  for (const dir of ["first", "second"])
    await must("etcdutl", [...all, `--data-dir=${at(dir)}`, "--bump-revision=1000"]);

  const started = await Promise.all(
    ["first/a", "second/b"].map((dir, i) => Member.start({ bin, dataDir: at(dir), ...peers[i] })),
  );
  await using a = started[0]!;
  await using b = started[1]!;
  await ctl(a, "put", "later", "2");
  const served = async (member: Member) => JSON.parse(await ctl(member, "get", "", "--prefix", "-w", "json")).kvs;
  expect(await served(a)).toHaveLength(2);
  expect(await served(b)).toEqual(await served(a));
  expect(await hashKv(b, bin)).toBe(await hashKv(a, bin));
});
