// Tests `etcd grpc-proxy` as a process between etcdctl and a member.
import { spawn } from "node:child_process";
import path from "node:path";
import { connect, PermissionType, toText } from "@etcd-ts/client";
import { expect, it } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { GrpcProxy } from "../harness/grpc-proxy.ts";
import {
  freePort,
  httpGet,
  Member,
  type MemberOptions,
  must,
  ourBin,
  realBin,
  run,
  temporaryFolder,
  until,
} from "../harness/processes.ts";

/** Returns the value of a metric of the server at `url`. */
async function metric(url: string, name: string): Promise<number> {
  const text = await httpGet(url);
  return Number(new RegExp(`^${name} (\\S+)$`, "m").exec(text)?.[1] ?? Number.NaN);
}

async function startBoth(folder: string, flags: readonly string[] = [], memberOptions: Partial<MemberOptions> = {}) {
  const member = await Member.start({ dataDir: path.join(folder, "data"), ...memberOptions });
  return { member, proxy: await GrpcProxy.start(folder, [`--endpoints=${member.endpoint}`, ...flags]) };
}

it("serves etcdctl like a member", async () => {
  using folder = temporaryFolder("grpc-proxy");
  const { member: first, proxy: opened } = await startBoth(folder.path);
  await using member = first;
  await using proxy = opened;
  expect(await proxy.ctl("put", "a", "1")).toBe("OK\n");
  expect(await proxy.ctl("get", "a", "--consistency=s")).toBe("a\n1\n");
  expect(await proxy.ctl("put", "a", "2", "--prev-kv")).toBe("OK\na\n1\n");
  expect(await proxy.ctl("get", "a", "--consistency=s")).toBe("a\n2\n");
  const txn = await must("etcdctl", ["--endpoints", proxy.endpoint, "txn"], {
    stdin: 'value("a") = "2"\n\nput b 3\nget a\n\n\n',
  });
  expect(txn).toBe("SUCCESS\n\nOK\n\na\n2\n");
  const watch = spawn(path.join(ourBin, "etcdctl"), ["--endpoints", proxy.endpoint, "watch", "a", "--rev=1"]);
  let watched = "";
  watch.stdout.on("data", (chunk: Buffer) => {
    watched += chunk.toString();
  });
  await until("both changes are seen", () => watched === "PUT\na\n1\nPUT\na\n2\n");
  watch.kill();
  const lease = /lease (\S+) granted/.exec(await proxy.ctl("lease", "grant", "60"))?.[1] ?? "";
  await proxy.ctl("put", "c", "4", `--lease=${lease}`);
  expect(await proxy.ctl("lease", "keep-alive", "--once", lease)).toBe(`lease ${lease} keepalived with TTL(60)\n`);
  expect(await proxy.ctl("lease", "timetolive", lease, "--keys")).toContain("attached keys([c])");
  await proxy.ctl("lease", "revoke", lease);
  expect(await proxy.ctl("get", "c")).toBe("");
  expect(await proxy.ctl("lock", "l", "echo", "held")).toBe("held\n");
  expect(await proxy.ctl("member", "list")).toContain(proxy.endpoint);
  expect(await proxy.ctl("endpoint", "status")).toContain(proxy.endpoint);
  await proxy.ctl("snapshot", "save", path.join(folder.path, "copy.db"));
  expect(await httpGet(`http://${proxy.endpoint}/health`)).toBe('{"health":"true","reason":""}');
  expect(await httpGet(`http://${proxy.endpoint}/proxy/health`)).toBe('{"health":"true","reason":""}');
  expect(await metric(`http://${proxy.endpoint}/metrics`, "etcd_server_has_leader")).toBe(1);
  expect(await metric(`http://${proxy.endpoint}/proxy/metrics`, "etcd_grpc_proxy_cache_misses_total")).toBe(2);
  expect(member.isRunning).toBe(true);
});

it("serves 200 identical watchers with one watch on the member, and resumes them after its restart", async () => {
  using folder = temporaryFolder("grpc-proxy-watch");
  const [clientPort, peerPort] = [await freePort(), await freePort()];
  const { member: first, proxy: opened } = await startBoth(folder.path, [], { clientPort, peerPort });
  await using proxy = opened;
  await using client = await connect({ endpoints: proxy.endpoint });
  const last = new Array<string>(200).fill("");
  const watchers = last.map((_value, i) => {
    const watcher = client.kv.watch({ key: Buffer.from("a") });
    void (async () => {
      for await (const { events } of watcher) for (const { kv } of events) if (kv) last[i] = toText(kv.value);
    })();
    return watcher;
  });
  const sharing = () => metric(`http://${proxy.endpoint}/proxy/metrics`, "etcd_grpc_proxy_watchers_coalescing_total");
  await until("all watch", async () => (await sharing()) === 199);
  expect(await metric(`${first.clientUrl}/metrics`, "etcd_debugging_mvcc_watcher_total")).toBe(1);
  await client.put("a", "1");
  await until("all see the change", () => last.every((value) => value === "1"));

  await first.kill();
  await using again = await Member.start({ dataDir: first.dataDir, clientPort, peerPort });
  await must("etcdctl", ["--endpoints", again.endpoint, "put", "a", "2"]);
  await until("all see the change after the restart", () => last.every((value) => value === "2"));

  for (const watcher of watchers) watcher.close();
  const left = () => metric(`${again.clientUrl}/metrics`, "etcd_debugging_mvcc_watcher_total");
  await until("the member has no watch any more", async () => (await left()) === 0);
});

it("ends the watch of a user who has lost the permission, while another user of the same keys goes on", async () => {
  using folder = temporaryFolder("grpc-proxy-revoke");
  const { member: first, proxy: opened } = await startBoth(folder.path, [], { flags: ["--bcrypt-cost=4"] });
  await using member = first;
  await using proxy = opened;
  await using plain = await connect({ endpoints: member.endpoint });
  await plain.auth.roleAdd("reader");
  await plain.auth.roleGrantPermission("reader", PermissionType.Read, "a");
  for (const name of ["root", "ann"]) {
    await plain.auth.userAdd(name, "pw");
    await plain.auth.userGrantRole(name, name === "root" ? "root" : "reader");
  }
  await plain.auth.enable();
  await using root = await connect({ endpoints: proxy.endpoint, username: "root", password: "pw" });
  await using ann = await connect({ endpoints: proxy.endpoint, username: "ann", password: "pw" });
  const allowed = root.watch("a", { startRevision: 2 });
  const barred = ann.watch("a", { startRevision: 2 });
  await root.put("a", "1");
  for (const changes of [allowed, barred]) expect((await changes.next()).value?.entry?.string()).toBe("1");

  await root.auth.userRevokeRole("ann", "reader");
  await root.put("a", "2");
  expect((await allowed.next()).value?.entry?.string()).toBe("2");
  await expect(barred.next()).rejects.toMatchObject({ kind: "PermissionDenied" });
  await allowed.return();
});

it("does not let a client that stops reading delay others, and ends its watch when it is killed", async () => {
  using folder = temporaryFolder("grpc-proxy-vanish");
  const { member: first, proxy: opened } = await startBoth(folder.path);
  await using member = first;
  await using proxy = opened;
  const watching = () => metric(`${member.clientUrl}/metrics`, "etcd_debugging_mvcc_watcher_total");
  const stopped = spawn(path.join(ourBin, "etcdctl"), ["--endpoints", proxy.endpoint, "watch", "a"], {
    stdio: "ignore",
  });
  await until("it watches", async () => (await watching()) === 1);
  stopped.kill("SIGSTOP");
  await using client = await connect({ endpoints: proxy.endpoint });
  const changes = client.watch("a", { startRevision: 2 });
  const value = "x".repeat(100_000);
  for (let i = 0; i < 50; i++) await client.put("a", `${i}${value}`);
  for (let i = 0; i < 50; i++) expect((await changes.next()).value?.entry?.string()).toBe(`${i}${value}`);
  await changes.return();
  stopped.kill("SIGKILL");
  await until("nobody watches", async () => (await watching()) === 0);
});

it("limits clients to a namespace, and registers itself under --resolver-prefix", async () => {
  using folder = temporaryFolder("grpc-proxy-namespace");
  const registration = ["--resolver-prefix=proxies", "--resolver-ttl=60"];
  const { member: first, proxy: opened } = await startBoth(folder.path, ["--namespace=team/", ...registration]);
  await using member = first;
  await using proxy = opened;
  await proxy.ctl("put", "a", "1");
  expect(await must("etcdctl", ["--endpoints", member.endpoint, "get", "team/a"])).toBe("team/a\n1\n");
  const key = `proxies/${proxy.endpoint}`;
  await until("it has registered", async () => (await proxy.ctl("get", "", "--prefix", "--keys-only")).includes(key));
  expect(await proxy.ctl("get", "", "--prefix", "--keys-only")).toBe(`a\n\n${key}\n\n`);
  await using other = await GrpcProxy.start(folder.path, [
    `--endpoints=${member.endpoint}`,
    "--namespace=team/",
    ...registration,
  ]);
  await until("both are listed", async () => {
    const members = await proxy.ctl("member", "list");
    return members.includes(proxy.endpoint) && members.includes(other.endpoint);
  });
});

it("uses TLS on both sides, and refuses clients without a certificate", async () => {
  using folder = temporaryFolder("grpc-proxy-tls");
  const authority = await Authority.create(folder.path);
  const server = await authority.issue("server", "server");
  const nameless = await authority.issue("nameless", "");
  const { caFile } = authority;
  const clientPort = await freePort();
  const clientUrl = `https://127.0.0.1:${clientPort}`;
  await using member = await Member.launch({
    dataDir: path.join(folder.path, "data"),
    clientPort: await freePort(),
    flags: [
      ...["--listen-client-urls", clientUrl, "--advertise-client-urls", clientUrl],
      ...["--cert-file", server.certFile, "--key-file", server.keyFile, "--trusted-ca-file", caFile],
      "--client-cert-auth",
    ],
  });
  await using proxy = await GrpcProxy.start(folder.path, [
    ...[`--endpoints=${clientUrl}`, `--cacert=${caFile}`, `--cert=${nameless.certFile}`, `--key=${nameless.keyFile}`],
    ...[`--cert-file=${server.certFile}`, `--key-file=${server.keyFile}`, `--trusted-ca-file=${caFile}`],
  ]);
  const withCa = ["--endpoints", `https://${proxy.endpoint}`, "--cacert", caFile];
  const withCertificate = [...withCa, "--cert", server.certFile, "--key", server.keyFile];
  expect(await must("etcdctl", [...withCertificate, "put", "a", "1"])).toBe("OK\n");
  expect((await run("etcdctl", [...withCa, "--command-timeout=1s", "get", "a"])).code).toBe(1);
  expect(member.isRunning).toBe(true);
});

it("prints the same help and errors as etcd's proxy", async (context) => {
  if (!realBin) return context.skip("ETCD_REAL_BIN is not set");
  for (const args of [[], ["start", "--help"], ["start", "--bogus"], ["start", "--resolver-ttl=5"]]) {
    const [ours, theirs] = await Promise.all(
      [ourBin, realBin].map((bin) => run("etcd", ["grpc-proxy", ...args], { bin })),
    );
    // These flags are newer than 3.5.16.
    const newer = / +--tls-m(in|ax)-version .*?\\n|\\nFurther Flags:\\n +--experimental-enable-grpc-logging .*?\\n/g;
    const comparable = (ended: typeof ours) => JSON.stringify(ended).replace(newer, "");
    expect(comparable(ours), args.join(" ")).toBe(comparable(theirs));
  }
});
