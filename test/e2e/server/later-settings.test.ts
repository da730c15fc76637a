/** Command lines and settings that were written for etcd 3.6 and 3.7. */
import { expect, it } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { ctl } from "../harness/cluster.ts";
import { freePort, Member, must, ourBin, realBin, run, temporaryFolder, until } from "../harness/processes.ts";

it("--insecure-skip-tls-verify alone applies to https, and an endpoint without a scheme stays plain", async () => {
  using folder = temporaryFolder("skip-verify");
  const { certFile, keyFile } = await (await Authority.create(folder.path)).issue("server", "server");
  const clientPort = await freePort();
  const secure = `127.0.0.1:${await freePort()}`;
  const flags = [
    `--cert-file=${certFile}`,
    `--key-file=${keyFile}`,
    `--listen-client-urls=http://127.0.0.1:${clientPort},https://${secure}`,
  ];
  await using member = await Member.start({
    dataDir: `${folder.path}/data`,
    bin: realBin ?? ourBin,
    clientPort,
    flags,
  });
  const skip = "--insecure-skip-tls-verify";
  const health = ["endpoint", "health", "--command-timeout=60s"];

  for (const endpoints of [`https://${secure}`, `https://${secure},${member.clientUrl}`, member.endpoint])
    await must("etcdctl", [`--endpoints=${endpoints}`, skip, ...health]);
  expect(await run("etcdctl", [`--endpoints=https://${secure}`, "get", "k"])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("unknown authority"),
  });

  const missing = "--insecure-transport=false";
  for (const words of [
    ["get", "k"],
    ["endpoint", "health"],
    ["snapshot", "save", `${folder.path}/s.db`],
  ])
    expect((await run("etcdctl", [`--endpoints=${secure}`, skip, "--command-timeout=1s", ...words])).stderr).toContain(
      missing,
    );
  await must("etcdctl", [`--endpoints=${secure}`, skip, missing, ...health]);
});

it("a streamed range is sorted by its target", async () => {
  using folder = temporaryFolder("stream-sort");
  await using member = await Member.start({ dataDir: `${folder.path}/data` });
  for (const key of "cab") await ctl(member, "put", key, key);
  expect(await ctl(member, "get", "a", "z", "--stream", "--sort-by=MODIFY", "--print-value-only")).toBe("c\na\nb\n");
  expect(await ctl(member, "get", "a", "z", "--stream", "--sort-by=MODIFY", "--limit=1")).toMatch(/^c\n.*\n$/);
});

it("members that advertise unix:///PATH reach each other, and are found by clients", async () => {
  using folder = temporaryFolder("sockets");
  const url = (name: string): string => `unix://${folder.path}/${name}`;
  const launch = (name: string): Promise<Member> => {
    const flags = [
      ...["listen-client-urls", "advertise-client-urls"].map((flag) => `--${flag}=${url(`${name}.c`)}`),
      ...["listen-peer-urls", "initial-advertise-peer-urls"].map((flag) => `--${flag}=${url(`${name}.p`)}`),
      `--initial-cluster=a=${url("a.p")},b=${url("b.p")}`,
    ];
    return Member.launch({ name, dataDir: `${folder.path}/${name}`, flags });
  };
  await using a = await launch("a");
  await using b = await launch("b");
  await until("both serve", () => [a, b].every(({ log }) => log.includes("ready to serve client requests")));

  const at = (name: string, ...words: string[]): Promise<string> =>
    must("etcdctl", [`--endpoints=${url(`${name}.c`)}`, "--command-timeout=60s", ...words]);
  expect(await at("a", "endpoint", "status", "--cluster")).toContain(url("b.c"));
  // A follower asks the leader for this over a connection of its own.
  const [, lease = ""] = (await at("a", "lease", "grant", "600")).split(" ");
  for (const name of "ab") expect(await at(name, "lease", "timetolive", lease)).toContain("TTL(600s)");
});
