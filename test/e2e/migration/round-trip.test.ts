/** Follows docs/operating/upgrade-etcd.md with TLS, authentication, a lease and a learner. */
import fs from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "@etcd-ts/client";
import { expect, it } from "vitest";
import { followAdvice } from "../harness/advice.ts";
import { Authority } from "../harness/certificates.ts";
import { freePort, must, until } from "../harness/processes.ts";
import { BINS, type Release, StockCluster } from "./stock-cluster.ts";

const PAGE = { page: "docs/operating/upgrade-etcd.md" };
const WRITE_PAUSE_MS = 50;

it.skipIf(!BINS["3.5.16"] || !BINS["3.6"] || !BINS["3.7"])(
  "a cluster goes from 3.5.16 to 3.7 under writes, and back offline after a kill",
  async () => {
    await using cluster = new StockCluster();
    const authority = await Authority.create(cluster.folder.path);
    const { certFile, keyFile } = await authority.issue("member", "member");
    const url = async () => `https://127.0.0.1:${await freePort()}`;
    const place = async (name: string) => ({ name, peer: await url(), endpoint: await url() });
    const voters = [await place("a"), await place("b"), await place("c")];
    const learner = await place("d");
    const all = [...voters, learner];
    const tlsFlags = ["", "peer-"].flatMap((side) => [
      `--${side}cert-file=${certFile}`,
      `--${side}key-file=${keyFile}`,
      `--${side}trusted-ca-file=${authority.caFile}`,
      `--${side}client-cert-auth`,
    ]);
    const launch = ({ name, peer, endpoint }: typeof learner, release: Release) =>
      cluster.launch(
        name,
        release,
        ...tlsFlags,
        "--bcrypt-cost=4",
        "--election-timeout=2000",
        ...[
          `--listen-peer-urls=${peer}`,
          `--initial-advertise-peer-urls=${peer}`,
          `--listen-client-urls=${endpoint}`,
          `--advertise-client-urls=${endpoint}`,
        ],
        `--initial-cluster=${(name === "d" ? all : voters).map((each) => `${each.name}=${each.peer}`)}`,
        `--initial-cluster-state=${name === "d" ? "existing" : "new"}`,
      );
    const endpoints = voters.map(({ endpoint }) => endpoint);
    const env = {
      ETCDCTL_ENDPOINTS: endpoints.join(),
      ETCDCTL_CACERT: authority.caFile,
      ETCDCTL_CERT: certFile,
      ETCDCTL_KEY: keyFile,
      ETCDCTL_DIAL_TIMEOUT: "30s",
      ETCDCTL_COMMAND_TIMEOUT: "30s",
    };
    for (const voter of voters) await launch(voter, "3.5.16");
    for (const line of [
      `member add d --learner --peer-urls=${learner.peer}`,
      "user add root:top",
      "user grant-role root root",
      "auth enable",
    ]) {
      await until(line, () => must("etcdctl", line.split(" "), { env, bin: BINS["3.5.16"] as string }));
    }
    await launch(learner, "3.5.16");
    const tls = {
      ca: fs.readFileSync(authority.caFile),
      cert: fs.readFileSync(certFile),
      key: fs.readFileSync(keyFile),
    };
    await using client = await connect({ endpoints, tls, username: "root", password: "top" });
    const { id: lease } = await client.lease.grant(3_600);

    const acknowledged: string[] = [];
    let isWriting = true;
    const writer = (async () => {
      for (let i = 0; isWriting; i++) {
        await client.kv.put(`k${i}`, "v", { lease, timeoutMs: 3_000 }).then(
          () => acknowledged.push(`k${i}`),
          () => {},
        );
        await delay(WRITE_PAUSE_MS);
      }
    })();
    const untilLogged = (name: string, text: RegExp) =>
      until(`${name} logs ${text}`, () => text.test(cluster.members.get(name)?.log ?? ""));
    const serving = async (name: string) => {
      await untilLogged(name, /ready to serve client requests/);
      const count = acknowledged.length;
      await until("writes succeed", () => acknowledged.length > count + 3);
    };
    const follow = (only: RegExp, name: string, version: string, check: (output: string) => unknown) =>
      followAdvice(PAGE, {
        only,
        check,
        env: { ...env, ETCDCTL_USER: "root:top" },
        values: {
          // The test stops and launches each member itself.
          "etcdctl-ts cluster restart --run": "sh -c",
          "&& install": "&& true",
          "version 3.6": `version ${version}`,
          "/var/lib/etcd": cluster.at(name),
        },
        // On a busy machine, doctor finds slow disks.
        exitCodes: only.test("doctor") ? [0, 1] : [0],
      });
    try {
      await serving("d");
      for (const version of ["3.6", "3.7"] as const) {
        await follow(/doctor/, "a", version, (output) => expect(output).toContain(`--data-dir ${cluster.at("d")}`));
        await follow(/--dry-run/, "a", version, (output) => expect(output).toContain("would migrate"));
        for (const member of all) {
          await cluster.members.get(member.name)?.stop();
          await follow(/migrate.*&& install/, member.name, version, () => launch(member, version));
          await serving(member.name);
        }
        for (const { name } of all) await untilLogged(name, new RegExp(`updated cluster version.*"to":"${version}"`));
      }
      await follow(/--dry-run/, "a", "3.7", (output) => expect(output).toContain("no obstacle"));
      await serving("a");
      await cluster.kill();
      for (const { name } of all) await follow(/--cluster-stopped/, name, "3.5", () => {});
      for (const member of all) await launch(member, "3.5.16");
      for (const { name } of all) await serving(name);
    } finally {
      isWriting = false;
      await writer;
    }
    const { kvs, header } = await client.kv.get("k", { prefix: true });
    const stored = new Set(kvs.filter((pair) => pair.lease === lease).map(({ key }) => Buffer.from(key).toString()));
    expect(acknowledged.filter((key) => !stored.has(key))).toEqual([]);
    expect((await client.cluster.memberList()).members.filter(({ isLearner }) => isLearner)).toMatchObject([
      { name: "d" },
    ]);
    await cluster.stop();
    const hashes = new Set<number>();
    for (const { name } of all)
      hashes.add(
        JSON.parse(await must("etcdutl", ["hashkv", cluster.at(name), `--rev=${header?.revision}`, "-w", "json"])).hash,
      );
    expect([...hashes]).toEqual([expect.any(Number)]);
  },
  600_000,
);
