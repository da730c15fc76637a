/** Tests the programs on networks other than IPv4 loopback with one self-signed CA. Everything stays on loopback. */
import { once } from "node:events";
import fs from "node:fs";
import https from "node:https";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { CA, hosts, issue } from "../../../packages/client/src/net/testing/pki.ts";
import { startProxy } from "../../../packages/client/src/net/testing/proxy.ts";
import { freePort, Member, must, ourBin, realBin, temporaryFolder, until } from "../harness/processes.ts";

const hasIpv6 = Object.values(os.networkInterfaces()).some((list) => list?.some(({ address }) => address === "::1"));

/** Writes an intermediate CA, without its root, and one certificate that it has issued. */
async function writeCertificates(folder: string, ...names: string[]) {
  const mid = await issue("issuing CA", { by: await issue("root", { extensions: CA }), extensions: CA });
  const { cert, key } = await issue("etcd", { by: mid, extensions: [hosts(...names)] });
  for (const [name, bytes] of Object.entries({ ca: mid.cert, cert, key }))
    fs.writeFileSync(path.join(folder, name), bytes);
  const server = (prefix: string) => [
    `--${prefix}cert-file=cert`,
    `--${prefix}key-file=key`,
    `--${prefix}trusted-ca-file=ca`,
  ];
  return { client: server(""), peer: server("peer-"), etcdctl: ["--cacert=ca", "--cert=cert", "--key=key"] };
}

/** Starts a new cluster. `flagsOf` gets a member's client port and peer port. */
async function launchAll(
  folder: string,
  bins: readonly string[],
  peerHost: string,
  flagsOf: (clientPort: number, peerPort: number) => string[],
  env: Record<string, string> = {},
) {
  const places = [];
  for (const bin of bins)
    places.push({ bin, name: `m${places.length}`, clientPort: await freePort(), peerPort: await freePort() });
  const cluster = places.map(({ name, peerPort }) => `${name}=https://${peerHost}:${peerPort}`).join();
  return Promise.all(
    places.map(async (place) => {
      const flags = [
        `--initial-cluster=${cluster}`,
        `--initial-advertise-peer-urls=https://${peerHost}:${place.peerPort}`,
      ];
      flags.push(...flagsOf(place.clientPort, place.peerPort));
      const member = await Member.launch({ ...place, dataDir: path.join(folder, place.name), flags, env });
      onTestFinished(() => member.kill());
      return { ...place, member };
    }),
  );
}

for (const [title, other] of [
  ["a cluster", ourBin],
  ["a mixed cluster with the real etcd", realBin],
] as const) {
  it.skipIf(!hasIpv6 || !other)(`${title} works on ::1 with an intermediate CA`, async () => {
    using folder = temporaryFolder("ipv6");
    const tls = await writeCertificates(folder.path, "::1");
    const all = await launchAll(folder.path, [ourBin, other ?? "", ourBin], "[::1]", (clientPort, peerPort) => [
      ...[`--listen-client-urls=https://[::1]:${clientPort}`, `--advertise-client-urls=https://[::1]:${clientPort}`],
      ...[`--listen-peer-urls=https://[::1]:${peerPort}`, "--peer-cert-allowed-hostname=0:0:0:0:0:0:0:1"],
      ...[...tls.client, ...tls.peer, "--client-cert-auth", "--peer-client-cert-auth"],
    ]);
    await until("all serve", () => all.every(({ member }) => member.log.includes("serving client traffic")));
    const endpoints = all.map(({ clientPort }) => `https://[::1]:${clientPort}`);
    const etcdctl = (bin: string | undefined, ...args: string[]) =>
      must("etcdctl", [`--endpoints=${endpoints}`, ...tls.etcdctl, "--command-timeout=30s", ...args], {
        bin: bin ?? "",
        cwd: folder.path,
      });
    const ids = [...(await etcdctl(ourBin, "endpoint", "status")).matchAll(/^[^,]+, (\w+),/gm)].map(
      ([, id = ""]) => id,
    );
    expect(ids).toHaveLength(3);
    // Each member leads once, so that each dials and accepts the others.
    for (const [i, id] of ids.entries()) {
      await etcdctl(ourBin, "move-leader", id);
      await etcdctl(i === 1 ? ourBin : other, "put", `key${i}`, "value");
    }
    await until("the hashes are equal", async () => {
      const lines = await etcdctl(other, "endpoint", "hashkv");
      return (
        new Set(
          lines
            .trim()
            .split("\n")
            .map((line) => line.split(", ")[1]),
        ).size === 1
      );
    });
    expect(await etcdctl(ourBin, "get", "--prefix", "key", "--print-value-only")).toBe("value\n".repeat(3));
    for (const { member } of all) expect(member.log).not.toMatch(/x509|does not match|not supported/);
  });
}

it("members and etcdctl reach a name that only the proxy in HTTPS_PROXY knows", async () => {
  using folder = temporaryFolder("proxy");
  using proxy = await startProxy();
  const env = { HTTPS_PROXY: `http://${proxy.address}`, NO_PROXY: "other.test" };
  const tls = await writeCertificates(folder.path, "member.test", "127.0.0.1");
  const listen = (_: number, port: number) => [`--listen-peer-urls=https://127.0.0.1:${port}`, ...tls.peer];
  const all = await launchAll(folder.path, [ourBin, ourBin], "member.test", listen, env);
  for (const { member, clientPort } of all) {
    await member.ready();
    expect(await must("etcdctl", [`--endpoints=member.test:${clientPort}`, "put", "a", "b"], { env })).toBe("OK\n");
  }
  const ports = all.flatMap(({ clientPort, peerPort }) => [clientPort, peerPort]);
  expect(new Set(proxy.asked)).toEqual(new Set(ports.map((port) => `member.test:${port}`)));
});

it("a new member neither waits for silent members nor keeps those waiting that ask it", async () => {
  using folder = temporaryFolder("first-start");
  const tls = await writeCertificates(folder.path, "127.0.0.1");
  const asked: net.Socket[] = [];
  const silent = net.createServer((socket) => asked.push(socket.on("error", () => {}).resume()));
  onTestFinished(() => void silent.close());
  await once(silent.listen(0, "127.0.0.1"), "listening");
  const { port } = silent.address() as net.AddressInfo;
  const peerPort = await freePort();
  const url = `https://127.0.0.1:${peerPort}`;
  // With these timeouts, a wait for a dial would outlast the test.
  const flags = [
    ...tls.peer,
    "--election-timeout=50000",
    `--listen-peer-urls=${url}`,
    `--initial-advertise-peer-urls=${url}`,
  ];
  flags.push(`--initial-cluster=default=${url},b=https://127.0.0.1:${port},c=https://localhost:${port}`);
  const member = await Member.launch({ dataDir: path.join(folder.path, "d"), flags });
  onTestFinished(() => member.kill());
  await once(silent, "connection");
  const [cert, key] = ["cert", "key"].map((name) => fs.readFileSync(path.join(folder.path, name)));
  const request = https.get(`${url}/members`, { cert, key, rejectUnauthorized: false, agent: false });
  const [response] = await once(request, "response");
  // 503 while it starts, and 200 if it has given up on the silent members meanwhile.
  expect([503, 200]).toContain(response.resume().statusCode);
  await until("it serves peers", () => member.log.includes("serving peer traffic"), 30_000);
  expect(asked.length).toBeGreaterThanOrEqual(2);
});

it("etcdctl accepts every spelling of an endpoint", async () => {
  using folder = temporaryFolder("spellings");
  await using member = await Member.start({ dataDir: path.join(folder.path, "d") });
  const port = member.endpoint.replace(/.*:/, "");
  for (const start of ["", "http://", "HTTP://[127.0.0.1]"]) {
    expect(await must("etcdctl", [`--endpoints=${start}:${port}`, "put", "a", "b"])).toBe("OK\n");
    expect(await must("etcdctl", [`--endpoints=${start}:${port}`, "lock", "l", "echo", "held"])).toBe("held\n");
  }
});
