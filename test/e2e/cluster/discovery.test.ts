/** Tests v3 discovery: new members find each other through another cluster. */
import path from "node:path";
import { expect, it } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { freePort, httpGet, Member, must, ourBin, temporaryFolder, until } from "../harness/processes.ts";

const SIZE_KEY = "/_etcd/registry/token/_config/size";
const ctl = ({ endpoint }: Member, ...args: string[]) => must("etcdctl", ["--endpoints", endpoint, ...args]);
const logged = (member: Member, text: string) => until(`the log has "${text}"`, () => member.log.includes(text));

async function optionsOf(dataDir: string, service: string, ...more: string[]) {
  const peerPort = await freePort();
  const flags = [
    `--initial-advertise-peer-urls=http://127.0.0.1:${peerPort}`,
    "--discovery-token=token",
    `--discovery-endpoints=${service}`,
    ...more,
  ];
  return { name: path.basename(dataDir), dataDir, peerPort, flags };
}

it.for([
  ["this server", ourBin],
  ["etcd 3.6", process.env["ETCD_REAL_36_BIN"] ?? ""],
] as const)("a member forms a cluster with %s, and restarts without the service", async ([, bin], { skip }) => {
  skip(bin === "", "needs ETCD_REAL_36_BIN");
  using folder = temporaryFolder("discovery");
  await using service = await Member.start({ dataDir: `${folder.path}/service` });
  await ctl(service, "put", SIZE_KEY, "2");
  await ctl(service, "put", "/_etcd/registry/token/members/1", "not a member");
  const first = await optionsOf(`${folder.path}/a`, service.endpoint);
  await using killed = await Member.launch(first);
  await logged(killed, "waiting for peers");
  await killed.kill();

  await using b = await Member.launch({ ...(await optionsOf(`${folder.path}/b`, service.endpoint)), bin });
  await using a = await Member.start(first);
  await b.ready();
  await ctl(b, "put", "key", "value");

  await using late = await Member.launch(await optionsOf(`${folder.path}/c`, service.endpoint));
  await late.ended();
  expect(late.log).toContain("discovery: cluster is full");

  await service.kill();
  await a.kill();
  await using again = await Member.start(first);
  expect(await ctl(again, "get", "key")).toBe("key\nvalue\n");
});

it("a member waits for the service, and exits if the cluster size key is missing", async () => {
  using folder = temporaryFolder("discovery");
  const clientPort = await freePort();
  const options = await optionsOf(`${folder.path}/a`, `127.0.0.1:${clientPort}`, "--discovery-request-timeout=1s");
  await using member = await Member.launch(options);
  await logged(member, "retry connecting");
  await using _service = await Member.start({ dataDir: `${folder.path}/service`, clientPort });
  await member.ended();
  expect(member.log).toContain("discovery: size key not found");
  expect(member.process.exitCode).toBe(1);
});

it("a member reaches the service with TLS and a password", async () => {
  using folder = temporaryFolder("discovery");
  const authority = await Authority.create(folder.path);
  const { certFile, keyFile } = await authority.issue("service", "service");
  const [clientPort, secure] = [await freePort(), `127.0.0.1:${await freePort()}`];
  const urls = `--listen-client-urls=http://127.0.0.1:${clientPort},https://${secure}`;
  const flags = [urls, `--cert-file=${certFile}`, `--key-file=${keyFile}`];
  await using service = await Member.start({ dataDir: `${folder.path}/service`, clientPort, flags });
  await ctl(service, "put", SIZE_KEY, "1");
  await ctl(service, "user", "add", "root:secret");
  await ctl(service, "auth", "enable");
  const access = [`--discovery-cacert=${authority.caFile}`, "--discovery-user=root", "--discovery-password=secret"];
  // A failed login is final, and bcrypt may need more than the default 2 s on a busy machine.
  const patience = "--discovery-dial-timeout=60s";
  await using member = await Member.start(await optionsOf(`${folder.path}/a`, secure, ...access, patience));
  expect(await ctl(member, "member", "list")).toContain(`a, ${member.peerUrl}`);
  expect(member.log + (await httpGet(`${member.clientUrl}/debug/vars`))).not.toContain("secret");
});

it("a waiting member ignores deletions, and continues after a restart of the service", async () => {
  using folder = temporaryFolder("discovery");
  const options = { dataDir: `${folder.path}/service`, clientPort: await freePort() };
  await using service = await Member.start(options);
  await ctl(service, "put", SIZE_KEY, "2");
  await using member = await Member.launch(await optionsOf(`${folder.path}/a`, service.endpoint));
  await logged(member, "waiting for peers");
  await service.kill();
  await using restarted = await Member.start(options);
  await ctl(restarted, "del", "--prefix", "/_etcd");
  await ctl(restarted, "put", "/_etcd/registry/token/members/1", "b=http://127.0.0.1:1");
  await logged(member, `a=${member.peerUrl},b=http://127.0.0.1:1`);
});
