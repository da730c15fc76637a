/** The defragmentations that run unattended, on three stock members. */
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import type { AddressInfo } from "node:net";
import path from "node:path";
import { KV, Lease } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { followAdvice, indentedScript, runInstalled, serves } from "../harness/advice.ts";
import { realBin, temporaryFolder } from "../harness/processes.ts";
import { TestCluster } from "../harness/test-cluster.ts";

const HOSTS = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
const loop = () => [indentedScript("docs/operating/defragment.md", /ssh /)];

/** Writes shell scripts that stand in for programs. */
function standIns(folder: string, scripts: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(scripts))
    fs.writeFileSync(path.join(folder, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
}

/** Runs the command on this machine, with HOST set. The data of each host is in a folder of that name. */
const SSH = `export HOST=$(echo "$1" | cut -d@ -f2); exec sh -c "$(echo "$2" | sed "s|/var/lib/etcd|$HOST|g")"`;

describe.skipIf(!realBin)("on three members of etcd with over 100 MB", () => {
  let cluster: TestCluster;
  const endpoints = () => cluster.slots.map(({ endpoint }) => endpoint).join();

  beforeAll(async () => {
    // A loaded machine must cause no election of its own.
    const flags = ["--unsafe-no-fsync"];
    cluster = await TestCluster.start({ bins: Array(3).fill(realBin), electionMs: 5_000, flags });
    const client = await cluster.client;
    for (let i = 0; i < 101; i++) await client.put(`/large/${i}`, "v".repeat(1_000_000));
  });

  afterAll(() => cluster?.[Symbol.asyncDispose]());

  it("defrag transfers leadership by itself only if all leases are short", async () => {
    const client = await cluster.client;
    const defrag = (...flags: string[]) =>
      runInstalled("etcdctl", [`--endpoints=${endpoints()}`, "defrag", "--cluster", "--when=size > 0", ...flags]);
    const event = await client.call(Lease.methods.leaseGrant, { ttl: 3_660 });
    await client.call(Lease.methods.leaseGrant, { ttl: 300 });
    const first = await cluster.leader();
    const { term } = await cluster.state(first);

    expect(await defrag("--dry-run")).toMatchObject({ code: 0, stderr: expect.not.stringContaining("leadership") });
    expect(await defrag()).toMatchObject({ code: 0, stdout: expect.stringContaining("on 3 of 3 members") });
    expect(await cluster.state(first)).toMatchObject({ term, leader: first.id });

    await client.call(Lease.methods.leaseRevoke, { id: event.id });
    expect(await defrag()).toMatchObject({ code: 0, stderr: expect.stringContaining("has handed its leadership") });
    expect((await cluster.leader()).name).not.toBe(first.name);
  });

  it("the manual's rolling defragmentation shrinks every member, although etcd's tools come first", async () => {
    const [client, cwd] = [await cluster.client, cluster.folder.path];
    await client.kv.delete("/large/", { prefix: true });
    const { modRevision: revision } = await client.put("kept", "value");
    for (const { endpoint } of cluster.slots) {
      // Only the first member accepts the compaction, but each answers when it has finished its own.
      await client.call(KV.methods.compact, { revision, physical: true }, { endpoint }).catch((error: Error) => {
        expect(error.message).toContain("compacted");
      });
    }

    const systemd = http.createServer(async (request, response) => {
      const [, host, verb] = request.url!.split("/");
      const slot = cluster.slots[HOSTS.indexOf(host!)]!;
      await (verb === "stop" ? slot.member!.stop() : cluster.restart(slot));
      response.end();
    });
    await once(systemd.listen(0, "127.0.0.1"), "listening");
    using _ = { [Symbol.dispose]: () => void systemd.close() };
    const systemctl = `exec curl -fsS --noproxy '*' http://127.0.0.1:${(systemd.address() as AddressInfo).port}/$HOST/$1`;
    standIns(cwd, { ssh: SSH, systemctl, sleep: "" });
    for (const [at, host] of HOSTS.entries()) fs.symlinkSync(cluster.slots[at]!.dataDir, path.join(cwd, host));

    const env = { PATH: `${cwd}:${realBin}`, ETCDCTL_ENDPOINTS: endpoints() };
    await followAdvice(loop(), { cwd, env });
    for (const slot of cluster.slots) {
      await serves(slot);
      expect((await client.maintenance.status({ endpoint: slot.endpoint })).dbSize).toBeLessThan(1_000_000);
    }
    expect(await client.get("kept").string()).toBe("value");
  });
});

it.for([
  ["the last machine lacks the tools", "10.0.0.3 version", []],
  ["a defragmentation fails", "10.0.0.1 defrag", ["1 stop", "1 start"]],
  ["the last member does not start", "10.0.0.3 start", ["1 stop", "1 start", "2 stop", "2 start", "3 stop", "3 start"]],
  ["the cluster is unhealthy at first", "health 0", []],
  ["the cluster is unhealthy at last", "health 6", ["1 stop", "1 start", "2 stop", "2 start", "3 stop", "3 start"]],
] as const)("the manual's rolling defragmentation fails and goes no further if %s", async ([, failing, steps]) => {
  using folder = temporaryFolder("rolling");
  const cwd = folder.path;
  const step = `test "$HOST $1" != "${failing}"`;
  fs.writeFileSync(path.join(cwd, "steps"), "");
  standIns(cwd, {
    ssh: SSH,
    sleep: "",
    systemctl: `echo "$HOST $1" >> steps; ${step}`,
    "etcdutl-ts": step,
    "etcdctl-ts": `test "health $(grep -c . steps)" != "${failing}"`,
  });

  await followAdvice(loop(), { cwd, env: { PATH: cwd }, exitCodes: [1] });
  expect(fs.readFileSync(path.join(cwd, "steps"), "utf8")).toBe(steps.map((each) => `10.0.0.${each}\n`).join(""));
});
