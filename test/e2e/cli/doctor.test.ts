/**
 * Injects faults into running servers, and expects `etcdctl doctor` to name the member and the failed step. On a busy
 * machine it may find other real problems, so each test looks only for its own fault.
 */
import path from "node:path";
import { expect, it } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { WriteLoad } from "../harness/load.ts";
import { freePort, Member, ourBin, run, slowDisk, temporaryFolder, until } from "../harness/processes.ts";
import { TestCluster } from "../harness/test-cluster.ts";

interface Finding {
  readonly step: string;
  readonly severity: string;
  readonly member?: string;
  readonly text: string;
}

async function doctor(endpoint: string, ...flags: readonly string[]): Promise<readonly Finding[]> {
  const { code, stdout, stderr } = await run("etcdctl", ["--endpoints", endpoint, "doctor", "-w", "json", ...flags]);
  const { findings, isHealthy } = JSON.parse(stdout || stderr);
  expect(code).toBe(isHealthy ? 0 : 1);
  return findings;
}

it("doctor names the member with a slow disk, both ends of a slow link, and lost members", async () => {
  await using cluster = await TestCluster.start({
    bins: [ourBin, ourBin, ourBin],
    hasProxies: true,
    electionMs: 5_000,
    env: async ({ name }) => (name === "m2" ? slowDisk(100) : {}),
    // The other members skip fsync, so that their disks are never reported as slow.
    flagsOf: ({ name }) => Promise.resolve(name === "m2" ? [] : ["--unsafe-no-fsync"]),
  });
  const [m1, m2, m3] = cluster.slots as [
    (typeof cluster.slots)[0],
    (typeof cluster.slots)[0],
    (typeof cluster.slots)[0],
  ];
  {
    await using load = await WriteLoad.start({ endpoints: [m1.endpoint], workers: 1, pauseMs: 10 });
    await load.nextWrite();
    const findings = await doctor(m1.endpoint);
    const slow = findings.filter(({ step, severity }) => step === "disk sync" && severity === "problem");
    expect(slow.map(({ member }) => member)).toEqual(["m2"]);
  }
  cluster.network.delay("m1", "m3", 200);
  cluster.network.delay("m3", "m1", 200);
  // Members probe one another every 4 s.
  await until("a probe has met the slow link", async () => {
    const findings = await doctor(m2.endpoint);
    return findings.some(
      ({ step, severity, member, text }) =>
        step === "network" && severity === "problem" && member === "m1" && text.startsWith("round trip to m3"),
    );
  });
  cluster.network.heal();
  await cluster.kill(m2);
  await cluster.kill(m3);
  await until("the last member has noticed", async () => {
    const findings = await doctor(m1.endpoint, "--interval=100ms");
    const problems = findings.filter(({ severity }) => severity === "problem");
    const places = problems.map(({ step, member }) => `${step} ${member ?? ""}`.trim());
    return ["quorum", "connection m2", "connection m3"].every((place) => places.includes(place));
  });
});

it("doctor finds a full quota and its alarm, and changes nothing", async () => {
  using folder = temporaryFolder("doctor");
  await using member = await Member.start({ dataDir: folder.path, flags: ["--quota-backend-bytes=1000000"] });
  const ctl = (...words: string[]) => run("etcdctl", ["--endpoints", member.endpoint, ...words]);
  await until("the quota is reached", async () => (await ctl("put", "k", "v".repeat(50_000))).code !== 0);
  const raftIndex = async () => /"raftIndex":\d+/.exec((await ctl("endpoint", "status", "-w", "json")).stdout)?.[0];
  const before = await raftIndex();
  expect(before).toBeDefined();
  const findings = await doctor(member.endpoint, "--interval=100ms");
  expect(findings).toContainEqual(expect.objectContaining({ step: "alarm", severity: "problem", member: "default" }));
  expect(findings).toContainEqual(expect.objectContaining({ step: "quota", severity: "problem", member: "default" }));
  expect(await raftIndex()).toBe(before);
});

const DAY_MS = 86_400_000;

it.each([
  [3, "expires in 2 days"],
  [-1, "expired on "],
])("doctor finds server and peer certificates with %i days left", async (days, text) => {
  using folder = temporaryFolder("doctor");
  const authority = await Authority.create(folder.path);
  const { certFile, keyFile } = await authority.issue("server", "server", {
    notBefore: new Date(Date.now() - 90 * DAY_MS),
    notAfter: new Date(Date.now() + days * DAY_MS),
  });
  const [clientPort, peerPort] = [await freePort(), await freePort()];
  const [url, peerUrl] = [`https://127.0.0.1:${clientPort}`, `https://127.0.0.1:${peerPort}`];
  await using _member = await Member.launch({
    dataDir: path.join(folder.path, "d"),
    flags: [
      ...["--listen-client-urls", url, "--advertise-client-urls", url, "--cert-file", certFile, "--key-file", keyFile],
      ...["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
      ...["--peer-cert-file", certFile, "--peer-key-file", keyFile, "--initial-cluster", `default=${peerUrl}`],
    ],
  });
  const unverified = ["--insecure-transport=false", "--insecure-skip-tls-verify"];
  await until("the server answers", async () => {
    return (await run("etcdctl", ["--endpoints", url, ...unverified, "endpoint", "health"])).code === 0;
  });
  const problem = (title: string) =>
    expect.objectContaining({ severity: "problem", text: expect.stringContaining(`the ${title} certificate ${text}`) });
  expect(await doctor(url, "--interval=100ms", "--cacert", authority.caFile)).toContainEqual(problem("server"));
  const findings = await doctor(url, "--interval=100ms", ...unverified);
  expect(findings).toContainEqual(problem("server"));
  expect(findings).toContainEqual(problem("peer"));
});
