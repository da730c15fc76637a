/**
 * Stages the faults on the original etcd for which `doctor` prints a command that only looks. The command must show the
 * fault. The member's log stands in for the journal.
 */
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { describe, expect, it } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { WriteLoad } from "../harness/load.ts";
import { freePort, Member, realBin, recordedBin, temporaryFolder, until } from "../harness/processes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";
import { bin, type Finding, finding, follow, shell, start, write } from "./advice.ts";

const DAY_MS = 86_400_000;
const has = (...words: [string, ...string[]]) => spawnSync(words[0], words.slice(1)).status === 0;

/** Waits until the command of the finding shows this text in the log of the member that it names. */
const journalShows = (cluster: TestCluster, { command, nextOn }: Finding, text: RegExp) =>
  until(`${command} shows ${text}`, async () => {
    fs.writeFileSync(
      path.join(cluster.folder.path, "log"),
      cluster.slots.find(({ name }) => name === nextOn)?.member?.log ?? "",
    );
    return text.test(await shell(`journalctl() { tail -n "\${4:-+1}" log; }; ${command}`, cluster.folder.path));
  });

/** Repeats `work` until `look` has ended. */
async function during<T>(work: () => Promise<unknown>, look: () => Promise<T>): Promise<T> {
  let isDone = false;
  const working = until("the fault is found", async () => {
    await work().catch(() => {});
    return isDone;
  });
  try {
    return await look();
  } finally {
    isDone = true;
    await working;
  }
}

describe.skipIf(!realBin)("doctor's command shows the fault", () => {
  it("of slow and broken links between members", async () => {
    await using cluster = await TestCluster.start({
      bins: [bin, bin, bin],
      hasProxies: true,
      flags: ["--unsafe-no-fsync", "--pre-vote"],
    });
    const [a, b, c] = cluster.slots as [Slot, Slot, Slot];
    // Probes name no sender.
    cluster.network.delay("?", c.name, 600);
    await cluster.moveLeader(a);
    cluster.network.delay(c.name, a.name, 400);
    expect(await follow(await finding(a.endpoint, /spent waiting for the leader/))).toContain("IS LEADER");
    // So soon after the start, the round trips count only while the reads are slow too.
    const network = await finding(a.endpoint, /round trip to m3/);
    expect(network.command).toMatch(/^ping -c 10 127.0.0.1$| doctor --interval 35s$/);
    cluster.network.delay(c.name, a.name, 0);

    let turn = 0;
    const elect = () => cluster.moveLeader(turn++ % 2 ? a : b);
    await journalShows(
      cluster,
      await during(elect, () => finding(a.endpoint, /elections? in/, "--interval=500ms")),
      /leader/,
    );
    await until("there were several elections", () => elect().then(() => turn > 4));
    await journalShows(cluster, await finding(a.endpoint, /changes of leader/), /leader/);

    await cluster.moveLeader(a);
    cluster.network.isolate(c.name, [a.name, b.name], "reset");
    await write(a.endpoint);
    const isolated = await finding(a.endpoint, /it is isolated from the cluster/);
    const lagging = await finding(a.endpoint, /it lacks \d+ entries/);
    for (const each of [isolated, lagging]) await journalShows(cluster, each, /peer|election/);

    cluster.network.isolate(b.name, [a.name, c.name], "reset");
    await journalShows(cluster, await finding(a.endpoint, /they cannot reach each other/), /peer|election/);
    cluster.network.heal();
    await write(c.endpoint);
  });

  it.runIf(has("strace", "-o/dev/null", "true"))("of a slow disk", async () => {
    using folder = temporaryFolder("slow-disk");
    // With -D, etcd keeps the process ID.
    const strace = "strace -D -f --seccomp-bpf -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_exit=120000";
    fs.writeFileSync(path.join(folder.path, "etcd"), `#!/bin/sh\nexec ${strace} "${bin}/etcd" "$@"\n`, { mode: 0o755 });
    await using cluster = await TestCluster.start({ bins: [folder.path], flags: ["--backend-batch-limit=1"] });
    const [{ endpoint }] = cluster.slots as [Slot];
    await using load = await WriteLoad.start({ endpoints: [endpoint], workers: 1 });
    await load.nextWrite();
    const slow = (step: string) => finding(endpoint, { step, text: /on average/ }, "--interval=500ms");
    for (const step of ["disk sync", "backend commit"])
      expect(await slow(step)).toMatchObject({ command: "iostat -x 1 5", nextOn: "m1" });
    await journalShows(cluster, await slow("apply"), /apply request took too long/);
    await write(endpoint);
  });

  it("of large values", async () => {
    await using cluster = await start(1);
    const [{ endpoint }] = cluster.slots as [Slot];
    await using client = await connect({ endpoints: endpoint });
    const put = (key: string) => client.put(key, Buffer.alloc(1_400_000));
    for (let i = 0; i < 4; i++) await put(`large/${i}`);
    const read = await during(
      () => client.call(KV.methods.range, { key: Buffer.from("large/"), rangeEnd: Buffer.from("large0") }),
      () => finding(endpoint, /clients read/, "--interval=1s"),
    );
    expect(await follow(read)).toContain("large/");
    const written = await during(
      () => put("large/0"),
      () => finding(endpoint, /clients write/, "--interval=200ms"),
    );
    expect(await follow(written)).toContain("large/");
    await write(endpoint);
  });

  it.runIf(recordedBin)("of different versions, a wrong client URL and an endpoint of another cluster", async () => {
    const nowhere = `http://127.0.0.1:${await freePort()}`;
    await using cluster = await TestCluster.start({
      bins: [bin, String(recordedBin), bin],
      flags: ["--unsafe-no-fsync"],
      flagsOf: async ({ name }) => (name === "m3" ? [`--advertise-client-urls=${nowhere}`] : []),
    });
    const [a] = cluster.slots as [Slot];
    const versions = await finding(a.endpoint, /different versions/);
    expect(await shell(`ETCDCTL_COMMAND_TIMEOUT=5s ETCDCTL_DIAL_TIMEOUT=5s ${versions.command} || true`)).toContain(
      "3.5.16",
    );
    expect(await follow(await finding(a.endpoint, /unreachable from this machine/))).toContain(nowhere);

    await using other = await start(1);
    const stranger = await finding(`${a.endpoint},${other.slots[0]?.endpoint}`, /another cluster.*check --endpoints/);
    expect(new Set((await follow(stranger)).match(/"cluster_id":\d+/g)).size).toBe(2);
    await write(a.endpoint);
  });

  it.runIf(has("curl", "--version") && has("openssl", "version"))(
    "of certificates that expire or are not trusted",
    async () => {
      using temporary = temporaryFolder("doctor-advice");
      const folder = temporary.path;
      const authority = await Authority.create(folder);
      const validity = { notBefore: new Date(Date.now() - 90 * DAY_MS), notAfter: new Date(Date.now() + 3 * DAY_MS) };
      const { certFile, keyFile } = await authority.issue("old", "old", validity);
      const [url, peerUrl] = [`https://127.0.0.1:${await freePort()}`, `https://127.0.0.1:${await freePort()}`];
      const tlsFlags = (kind: string) => [
        `--${kind}cert-file=${certFile}`,
        `--${kind}key-file=${keyFile}`,
        `--${kind}trusted-ca-file=${authority.caFile}`,
        `--${kind}client-cert-auth`,
      ];
      const flags = [`--cacert=${authority.caFile}`, `--cert=${certFile}`, `--key=${keyFile}`];
      // With TLS 1.2, the handshake fails for a client without a certificate.
      await using _member = await Member.launch({
        bin,
        dataDir: path.join(folder, "data"),
        flags: [
          ...[`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, "--tls-max-version=TLS1.2"],
          ...[
            `--listen-peer-urls=${peerUrl}`,
            `--initial-advertise-peer-urls=${peerUrl}`,
            `--initial-cluster=default=${peerUrl}`,
          ],
          ...tlsFlags(""),
          ...tlsFlags("peer-"),
        ],
      });
      await write(url, ...flags);
      for (const title of ["client", "server", "peer"]) {
        const shown = await follow(await finding(url, new RegExp(`the ${title} certificate expires`), ...flags));
        expect(shown).toContain(validity.notAfter.toISOString().slice(11, 19));
      }
      const { command } = await finding(url, /no answer: tls/, ...flags.slice(1));
      expect(await shell(`${command} || true`)).toContain("certificate");
    },
  );
});
