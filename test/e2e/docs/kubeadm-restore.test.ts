/** Follows the manual's restore on three nodes with the files of the real kubeadm. The test stands in for the kubelet. */
import fs from "node:fs";
import { expect, it } from "vitest";
import { parse } from "yaml";
import { followAdvice, serves, withRestored } from "../harness/advice.ts";
import { kubeadmRestore } from "../harness/doc-blocks.ts";
import { freePort, Member, must, realBin, runFile, temporaryFolder } from "../harness/processes.ts";
import { ControlPlane, hasKubernetes } from "../kubernetes/control-plane.ts";

const { plan, stop, start, check } = kubeadmRestore();

interface Node {
  name: string;
  root: string;
  endpoint: string;
  peer: string;
  member?: Member;
}

/** Lets kubeadm write the certificates and etcd's manifest below the node's root. These phases open no connection. */
async function generate({ name, root, endpoint, peer }: Node, nodes: Node[]) {
  const etc = `${root}/etc/kubernetes`;
  const urls = {
    ...{ "listen-client-urls": endpoint, "advertise-client-urls": endpoint },
    ...{ "listen-peer-urls": peer, "initial-advertise-peer-urls": peer },
    "listen-metrics-urls": `http://127.0.0.1:${await freePort()}`,
    "initial-cluster": nodes.map((each) => `${each.name}=${each.peer}`).join(),
  };
  const documents = [
    {
      kind: "InitConfiguration",
      localAPIEndpoint: { advertiseAddress: "192.0.2.1" },
      nodeRegistration: { name, criSocket: "unix:///none" },
    },
    {
      // Later versions get the flags of etcd 3.6.
      ...{ kind: "ClusterConfiguration", kubernetesVersion: "v1.33.0", encryptionAlgorithm: "ECDSA-P256" },
      etcd: { local: { extraArgs: Object.entries(urls).map(([name, value]) => ({ name, value })) } },
    },
  ];
  fs.mkdirSync(`${etc}/pki/etcd`, { recursive: true });
  const apiVersion = "kubeadm.k8s.io/v1beta4";
  fs.writeFileSync(`${root}/config`, documents.map((each) => JSON.stringify({ apiVersion, ...each })).join("\n---\n"));
  for (const file of root === nodes[0]!.root ? [] : ["ca.crt", "ca.key"])
    fs.copyFileSync(`${nodes[0]!.root}/etc/kubernetes/pki/etcd/${file}`, `${etc}/pki/etcd/${file}`);
  for (const phase of [
    ["certs", "all"],
    ["etcd", "local"],
  ]) {
    const { code, stderr } = await runFile("kubeadm", [
      "init",
      "phase",
      ...phase,
      `--rootfs=${root}`,
      "--config=/config",
    ]);
    expect(code, stderr).toBe(0);
  }
  for (const pod of ["apiserver", "controller-manager", "scheduler"])
    fs.writeFileSync(`${etc}/manifests/kube-${pod}.yaml`, "");
}

async function startPod(node: Node) {
  const { spec } = parse(fs.readFileSync(`${node.root}/etc/kubernetes/manifests/etcd.yaml`, "utf8"));
  const dataDir = `${node.root}/on-host`;
  const mounted = (word: string) => word.replace("=/etc/", `=${node.root}/etc/`).replace("/var/lib/etcd", dataDir);
  node.member = await Member.launch({
    bin: realBin!,
    dataDir,
    flags: spec.containers[0].command.slice(1).map(mounted),
  });
}

it.skipIf(!realBin || !hasKubernetes || process.getuid?.() !== 0)(
  "the steps for kubeadm bring back the objects of the snapshot",
  async () => {
    using folder = temporaryFolder("kubeadm");
    const nodes: Node[] = [];
    await using _members = {
      [Symbol.asyncDispose]: async () => void (await Promise.all(nodes.map(({ member }) => member?.kill()))),
    };
    const url = async () => `https://127.0.0.1:${await freePort()}`;
    for (const name of "abc")
      nodes.push({ name, root: `${folder.path}/${name}`, endpoint: await url(), peer: await url() });
    for (const node of nodes) await generate(node, nodes);
    const first = nodes[0]!;
    const pki = `${first.root}/etc/kubernetes/pki`;
    const tls = [
      `--cacert=${pki}/etcd/ca.crt`,
      `--cert=${pki}/etcd/healthcheck-client.crt`,
      `--key=${pki}/etcd/healthcheck-client.key`,
    ];
    const apiFlags = [
      ...[`--etcd-servers=${nodes.map(({ endpoint }) => endpoint)}`, `--etcd-cafile=${pki}/etcd/ca.crt`],
      ...[`--etcd-certfile=${pki}/apiserver-etcd-client.crt`, `--etcd-keyfile=${pki}/apiserver-etcd-client.key`],
    ];
    const on = ({ root }: Node, block: string, then: (output: string) => unknown) => {
      const local = block
        .replace("/var/lib/etcd", "on-host")
        .replaceAll("--context k8s", `--endpoints=${first.endpoint} ${tls.join(" ")}`);
      const env = { STEP: `systemctl() { :; }\ncrictl() { :; }\n${local}`, XDG_CONFIG_HOME: root };
      return followAdvice(['bash -ec "$STEP"'], { cwd: root, env, check: then });
    };
    await Promise.all(nodes.map(startPod));
    await serves(first, ...tls);
    {
      await using plane = new ControlPlane(fs.mkdtempSync(`${folder.path}/api`));
      await plane.start(apiFlags);
      await plane.kubectl(["create", "configmap", "saved"]);
      await must("etcdctl", [
        `--endpoints=${first.endpoint}`,
        ...tls,
        "snapshot",
        "save",
        "--compress",
        `${folder.path}/s.gz`,
      ]);
      await plane.kubectl(["delete", "configmap", "saved"]);
      await plane.kubectl(["create", "configmap", "later"]);
    }
    for (const { root } of nodes) fs.copyFileSync(`${folder.path}/s.gz`, `${root}/backup.db.gz`);

    const commands = (await on(first, plan, (output) => expect(output).not.toContain("Warning"))).match(
      /^etcdutl.*/gm,
    )!;
    for (const node of nodes) await on(node, stop, () => node.member!.stop());
    let restored = "";
    for (const [i, node] of nodes.entries())
      restored = await on(node, commands[i]!, (output) => expect(output).toContain("as member"));
    for (const node of nodes) await on(node, start, () => startPod(node));
    for (const node of nodes) await serves(node, ...tls);
    // On a busy machine, `doctor` may find the disk slow.
    await on(first, `${withRestored(check, restored)} --interval=10ms -w json || true`, (output) =>
      expect(output).toContain('"isRestored":true'),
    );
    await using plane = new ControlPlane(fs.mkdtempSync(`${folder.path}/api`));
    await plane.start(apiFlags);
    expect(await plane.kubectl(["get", "configmaps", "-o", "name"])).toBe("configmap/saved\n");
  },
);
