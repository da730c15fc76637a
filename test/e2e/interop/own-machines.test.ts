/** The manual's maintenance, on stock members with TLS whose client ports are open only on their own loopbacks. */
import fs from "node:fs";
import path from "node:path";
import { describe, expect, it } from "vitest";
import { type Advice, type FollowOptions, followAdvice } from "../harness/advice.ts";
import { Authority } from "../harness/certificates.ts";
import { hasMachines, type Machine, startMachines } from "../harness/machines.ts";
import { Member, ourBin, realBin, temporaryFolder, until } from "../harness/processes.ts";

const LOCAL = "https://127.0.0.1:2379";
const PAGE = { page: "docs/operating/defragment.md" };
const LEADS = 'etcdctl-ts endpoint status | grep -q "B, true"';
const LARGE_PUT = "head -c 500000 /dev/zero | tr '\\0' x | etcdctl-ts put large";

async function startSite(bin: string, advertised: (machine: Machine) => string = () => LOCAL) {
  const folder = temporaryFolder("machines");
  const machines = await startMachines(3);
  const authority = await Authority.create(folder.path);
  const { certFile, keyFile } = await authority.issue(
    "all",
    "root",
    {},
    machines.all.map(({ address }) => address),
  );
  const peerUrlOf = ({ address }: Machine): string => `https://${address}:2380`;

  const startNode = async (machine: Machine, i: number) => {
    const { enter } = machine;
    const home = path.join(folder.path, `m${i}`);
    fs.mkdirSync(home);
    fs.writeFileSync(`${home}/etcd`, `#!/bin/sh\nexec ${enter.join(" ")} "${bin}/etcd" "$@"\n`, { mode: 0o755 });
    const flags = [
      `--listen-client-urls=${LOCAL}`,
      `--advertise-client-urls=${advertised(machine)}`,
      `--listen-peer-urls=${peerUrlOf(machine)}`,
      `--initial-advertise-peer-urls=${peerUrlOf(machine)}`,
      `--initial-cluster=${machines.all.map((each, n) => `m${n}=${peerUrlOf(each)}`)}`,
      `--cert-file=${certFile}`,
      `--key-file=${keyFile}`,
      `--trusted-ca-file=${authority.caFile}`,
      "--client-cert-auth",
      `--peer-cert-file=${certFile}`,
      `--peer-key-file=${keyFile}`,
      `--peer-trusted-ca-file=${authority.caFile}`,
      "--peer-client-cert-auth",
      "--quota-backend-bytes=8000000",
      "--election-timeout=3000",
    ];
    const member = await Member.launch({ name: `m${i}`, dataDir: `${home}/data`, bin: home, flags });

    const env = { HOME: home, XDG_CONFIG_HOME: `${home}/.config` };
    const follow = (advice: Advice, options: FollowOptions = {}): Promise<string> =>
      followAdvice(advice, { enter, env, cwd: home, ...options });
    const sh = (line: string, exitCode = 0): Promise<string> => follow([line], { exitCodes: [exitCode] });
    const job = (exitCode: number): Promise<string> =>
      follow(PAGE, { only: / lock /, values: { "200MiB": "500KiB" }, exitCodes: [exitCode] });
    const values = { [LOCAL]: `${LOCAL} --cacert ${authority.caFile} --cert ${certFile} --key ${keyFile}` };
    await follow(PAGE, { only: /context add local/, values });
    await sh("etcdctl-ts context use local");
    await until("the member serves", () => sh("etcdctl-ts put needed yes"));
    return { member, follow, sh, job };
  };
  const nodes = await Promise.all(machines.all.map(startNode));
  const first = nodes[0]!;
  return {
    nodes,
    first,
    leader: () => Promise.any(nodes.map((node) => node.sh(LEADS).then(() => node))),
    async fragment(): Promise<void> {
      await first.sh(`for i in 1 2 3; do ${LARGE_PUT}; done; etcdctl-ts put large small`);
      await first.follow({ page: "docs/operating/space.md" }, { only: /compaction/ });
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await Promise.all(nodes.map(({ member }) => member.kill()));
      machines[Symbol.dispose]();
      folder[Symbol.dispose]();
    },
  };
}

/** Returns the starts and ends of all defragmentations in the members' logs, in order. */
const pausesOf = (nodes: readonly { readonly member: Member }[]): string[] =>
  nodes
    .flatMap(({ member }, i) =>
      [...member.log.matchAll(/"ts":"([^"]+)".*"msg":"(starting|finished) defragment"/g)].map(
        ([, time, event]) => `${time} ${i} ${event}`,
      ),
    )
    .sort()
    .map((line) => line.slice(line.indexOf(" ") + 1));

describe.skipIf(!hasMachines || !realBin)("members in network namespaces", () => {
  it.each([
    ["stock members that advertise loopback", realBin, () => LOCAL],
    ["stock members that advertise closed ports", realBin, ({ address }: Machine) => `https://${address}:2379`],
    ["members of etcd-ts", ourBin, () => LOCAL],
  ])("the jobs of %s take turns, and do nothing while a member is down", async (_, bin, advertised) => {
    await using site = await startSite(bin as string, advertised);
    const { nodes, first } = site;
    await site.fragment();
    const writer = first.sh("until test -e done; do etcdctl-ts put live yes || exit; sleep 0.5; done");
    const outputs = await Promise.all(nodes.map(({ job }) => job(0))).finally(() => first.sh("touch done"));
    await writer;
    for (const output of outputs) expect(output).toMatch(/on 1 of 3 members.*only the peer connection was checked/s);
    const pauses = pausesOf(nodes);
    expect(`${pauses},`).toMatch(/^((\d) starting,\2 finished,){3}$/);
    expect(new Set(pauses).size).toBe(6);
    expect(await first.job(0)).toMatch(/released 0 B on 0 of 3 members\n$/);

    await site.fragment();
    await nodes[2]?.member.stop();
    for (const { job } of nodes.slice(0, 2)) expect(await job(1)).toMatch(/Error: member \w+ \(m2\)/);
    expect(pausesOf(nodes)).toEqual(pauses);
    // Only the stopped member may get the advice for lost data, which it does if the first one leads.
    const findings = (await first.sh("etcdctl-ts doctor --interval=2s", 1)).split("\n\n");
    for (const text of findings) expect(text).not.toMatch(text.includes("m2: no answer") ? /copy/ : /copy|replace/);
  });

  it("the manual, and the printed advice, each lead from NOSPACE to accepted writes", async () => {
    await using site = await startSite(realBin as string);
    const { nodes, first } = site;
    for (const source of ["manual", "advice"]) {
      await first.sh(`while ${LARGE_PUT}; do :; done`);
      const refusal = await first.follow(await first.job(1), { only: /space recover/, exitCodes: [1] });
      expect(refusal).toContain("(m1) runs");

      const steps = source === "manual" ? { page: "docs/operating/space.md" } : refusal;
      await first.follow(steps, { only: /before-recover|compaction/ });
      for (const { follow } of nodes)
        expect(await follow(steps, { only: /size > 0/ })).toContain("There is room here now");
      await first.follow(steps, { only: /disarm/ });
      for (const { sh } of nodes) expect(await sh(`${LARGE_PUT} && etcdctl-ts get needed`)).toBe("OK\nneeded\nyes\n");
    }
  });

  it("a leader hands over to a voter that is out of reach", async () => {
    await using site = await startSite(realBin as string);
    const leader = await site.leader();
    expect(await leader.sh("etcdctl-ts defrag --move-leader")).toContain("is now the leader");
    await leader.sh(LEADS, 1);
  });

  it("no job runs beside a follower that is frozen, or whose machine has left the network", async () => {
    await using site = await startSite(realBin as string);
    const leader = await site.leader();
    const [follower, lost] = site.nodes.filter((node) => node !== leader);
    const expectRefusals = async (): Promise<void> => {
      for (const node of [follower, leader]) expect(await node?.job(1)).toContain("is down or cut off");
    };
    lost?.member.process.kill("SIGSTOP");
    await expectRefusals();

    lost?.member.process.kill("SIGCONT");
    await until("a job succeeds", () => follower?.job(0));
    await lost?.sh(`PATH="${process.env["PATH"]}" ip link set eth0 down`);
    await expectRefusals();
  });
});
