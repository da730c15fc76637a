/** The main job under a control plane: defragment, save meanwhile, and restore twice from that snapshot. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { freePort, Member, must, realBin, run, temporaryFolder, until } from "../harness/processes.ts";
import { stopsWithoutLosingClaims } from "./stateful-set.ts";
import { ControlPlane, hasKubernetes } from "./control-plane.ts";

it.skipIf(!hasKubernetes || !realBin)(
  "a controller manager that keeps running acts on a new Deployment after each of two restores, and stop_etcd keeps claims",
  async () => {
    using folder = temporaryFolder("kubernetes-restore");
    const at = (...names: string[]) => path.join(folder.path, ...names);
    fs.mkdirSync(at("pki"));
    // The files of kubeadm.
    const authority = await Authority.create(at("pki"));
    const [server, peer] = [await authority.issue("server", "node"), await authority.issue("peer", "node")];
    const client = await authority.issue("apiserver-etcd-client", "kube-apiserver-etcd-client");
    await authority.issue("healthcheck-client", "kube-etcd-healthcheck-client");
    const url = async () => `https://127.0.0.1:${await freePort()}`;
    const nodes = await Promise.all(
      ["a", "b", "c"].map(async (name) => ({ name, url: await url(), peerUrl: await url() })),
    );
    const cluster = `--initial-cluster=${nodes.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join()}`;
    const endpoints = nodes.map((node) => node.url).join();

    const env = { XDG_CONFIG_HOME: folder.path };
    const ctl = (...words: string[]) => must("etcdctl", ["--context=k8s", ...words], { env });
    const saved = ["context", "add", "k8s", "--from=kubeadm", `--cert-dir=${at("pki")}`, `--endpoints=${endpoints}`];
    await must("etcdctl", saved, { env });
    let members: Member[] = [];
    const stop = () => Promise.all(members.map((member) => member.kill()));
    await using _members = { [Symbol.asyncDispose]: async () => void (await stop()) };
    const start = async (parent: string) => {
      const launch = ({ name, url, peerUrl }: (typeof nodes)[0]) =>
        Member.launch({
          bin: String(realBin),
          name,
          dataDir: at(parent, name),
          flags: [
            ...[cluster, "--unsafe-no-fsync", `--listen-client-urls=${url}`, `--advertise-client-urls=${url}`],
            ...[`--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`],
            ...[`--cert-file=${server.certFile}`, `--key-file=${server.keyFile}`, "--client-cert-auth"],
            ...[`--peer-cert-file=${peer.certFile}`, `--peer-key-file=${peer.keyFile}`, "--peer-client-cert-auth"],
            ...[`--trusted-ca-file=${authority.caFile}`, `--peer-trusted-ca-file=${authority.caFile}`],
          ],
        });
      members = await Promise.all(nodes.map(launch));
      const health = ["--context=k8s", "endpoint", "health"];
      await until("all members serve", async () => (await run("etcdctl", health, { env })).code === 0);
    };
    await start(".");

    await using plane = new ControlPlane(folder.path);
    await plane.start([
      ...[`--etcd-servers=${endpoints}`, `--etcd-cafile=${authority.caFile}`],
      ...[`--etcd-certfile=${client.certFile}`, `--etcd-keyfile=${client.keyFile}`],
    ]);
    await plane.startControllers();
    const kubectl = (...words: string[]) => plane.kubectl([...words, "--request-timeout=10s"]).catch(() => "");
    const deploy = (name: string) =>
      until(
        `the Deployment ${name} has a Pod`,
        async () => {
          await kubectl("create", "deployment", name, "--image=none");
          return (await kubectl("get", "pods", "-l", `app=${name}`, "-o", "name")) !== "";
        },
        200_000,
      );
    await deploy("saved");

    const [defragmented] = await Promise.all([
      ctl("defrag", "--cluster", "--pause=1ms", "--command-timeout=60s"),
      ctl("snapshot", "save", at("s.db")),
    ]);
    expect(defragmented).toContain("on 3 of 3 members");
    await deploy("lost");

    for (const round of ["first", "second"]) {
      await stop();
      await must("etcdutl", ["snapshot", "restore", at("s.db"), "--all", cluster, `--data-dir=${at(round)}`]);
      await start(round);
      await deploy(round);
      const keys = await ctl("get", "/registry/deployments/default/", "--prefix", "--keys-only");
      expect(keys.match(/\w+$/gm)).toEqual([round, "saved"].toSorted());
    }

    await stopsWithoutLosingClaims(plane, folder.path);
  },
  600_000,
);
