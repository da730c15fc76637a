/** deploy/etcd-backup.yaml: a real API server accepts it, and its container's command runs with its variables. */
import fs from "node:fs";
import path from "node:path";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { expect, it } from "vitest";
import { parseAllDocuments } from "yaml";
import { Backup, exported, rangesOf, ShiftedClock, tools } from "../backup/harness.ts";
import { Authority } from "../harness/certificates.ts";
import {
  freePort,
  httpRequest,
  Member,
  must,
  ourBin,
  realBin,
  repoRoot,
  temporaryFolder,
  until,
} from "../harness/processes.ts";
import { ControlPlane, hasKubernetes } from "./control-plane.ts";

const MANIFEST = path.join(repoRoot, "deploy/etcd-backup.yaml");
const documents = parseAllDocuments(fs.readFileSync(MANIFEST, "utf8")).map((each) => each.toJS());
const ofKind = (kind: string) => documents.find((each) => each.kind === kind);
const [container] = ofKind("DaemonSet").spec.template.spec.containers;

/** Returns the container's command line and variables by the kubelet's rules. */
function asKubelet(secret: Record<string, string>): { words: string[]; env: Record<string, string> } {
  const env: Record<string, string> = {};
  for (const source of container.envFrom) Object.assign(env, source.secretRef ? secret : ofKind("ConfigMap").data);
  for (const { name, value, valueFrom } of container.env) {
    env[name] = value ?? (valueFrom.fieldRef ? "127.0.0.1" : secret[valueFrom.secretKeyRef.key]);
  }
  const expanded = (word: string): string => word.replace(/\$\((\w+)\)/g, (_, name: string) => env[name]!);
  return { words: [...container.command, ...container.args].map(expanded), env };
}

it("the container backs up a member with TLS, obeys its Secret, and passes its probes", async () => {
  using folder = temporaryFolder("manifest");
  const inFolder = (name: string) => path.join(folder.path, name);
  const authority = await Authority.create(folder.path);
  await authority.issue("client", "kube-etcd-healthcheck-client");
  const { certFile, keyFile } = await authority.issue("server", "server");
  const [clientPort, tlsPort, metricsPort] = [await freePort(), await freePort(), await freePort()];
  await using member = await Member.start({
    bin: realBin ?? ourBin,
    dataDir: inFolder("data"),
    clientPort,
    flags: [
      `--listen-client-urls=http://127.0.0.1:${clientPort},https://127.0.0.1:${tlsPort}`,
      ...[
        `--cert-file=${certFile}`,
        `--key-file=${keyFile}`,
        `--trusted-ca-file=${authority.caFile}`,
        "--client-cert-auth",
      ],
    ],
  });
  const identity = await generateX25519Identity();
  fs.writeFileSync(inFolder("key.txt"), identity);
  const secret = { REPOSITORY: inFolder("repository"), ETCDCTL_RECIPIENT: await identityToRecipient(identity) };
  const clock = new ShiftedClock(folder.path);
  const ctl = (...args: string[]) =>
    must("etcdctl", ["--endpoints", member.endpoint, ...args], { bin: tools, env: clock.env });
  // The manifest's own retention would keep only the last four of these weeks.
  clock.step(-50 * 86_400_000);
  for (let week = 0; week < 5; week++, clock.step(10 * 86_400_000)) {
    await ctl("backup", "run", secret.REPOSITORY, "--once", `--recipient=${secret.ETCDCTL_RECIPIENT}`);
  }
  await ctl("put", "color", "blue");

  const { words, env } = asKubelet({ ...secret, ETCDCTL_KEEP_WITHIN: "45d" });
  const onThisMachine = (text: string): string =>
    text
      .replace(":2379", `:${tlsPort}`)
      .replace(":9379", `:${metricsPort}`)
      .replace(/^\/pki\//, `${folder.path}/`);
  expect(words.slice(0, 3)).toEqual(["etcdctl", "backup", "run"]);
  const variables = Object.entries(env).map(([name, value]) => [name, onThisMachine(value)]);
  await using pod = new Backup(words.slice(3).map(onThisMachine), Object.fromEntries(variables));
  await pod.logs("saved the base");
  for (const { httpGet } of [container.livenessProbe, container.readinessProbe]) {
    expect(container.ports).toContainEqual({ name: httpGet.port, containerPort: 9379 });
    await until(
      httpGet.path,
      async () => (await httpRequest(`http://127.0.0.1:${metricsPort}${httpGet.path}`)).status === 200,
    );
  }
  expect(await pod.end("SIGTERM"), pod.log).toBe(0);
  // A busy machine may also cause a warning that the member was slow to answer.
  expect(pod.log).not.toMatch(/^Warning|"warn"|cannot prune|pruned [1-9]/m);
  // A single run waits for its prune.
  await must("etcdctl", ["backup", "run", secret.REPOSITORY, "--once"], {
    bin: tools,
    env: { ...Object.fromEntries(variables), ETCDCTL_STANDBY: "false" },
  });
  expect((await rangesOf(secret.REPOSITORY)).flatMap(({ bases }) => bases)).toHaveLength(6);
  expect(await exported([secret.REPOSITORY, `--identity=${inFolder("key.txt")}`])).toEqual({ color: "blue" });
});

it("a backup that does not reach its cluster is alive, but not ready", async () => {
  using folder = temporaryFolder("probes");
  const address = `127.0.0.1:${await freePort()}`;
  await using _ = new Backup([
    folder.path,
    `--endpoints=127.0.0.1:${await freePort()}`,
    "--standby",
    `--listen-metrics=${address}`,
  ]);
  const status = async (route: string) => (await httpRequest(`http://${address}${route}`, { timeout: 60_000 })).status;
  await until("the backup is alive", async () => (await status("/livez")) === 200);
  expect(await status("/readyz")).toBe(503);
});

it.skipIf(!hasKubernetes)("an API server accepts the manifest and its pod, with strict validation", async () => {
  using folder = temporaryFolder("manifest");
  await using etcd = await Member.start({ bin: realBin ?? ourBin, dataDir: path.join(folder.path, "data") });
  await using plane = new ControlPlane(folder.path);
  await plane.start([`--etcd-servers=${etcd.clientUrl}`, "--disable-admission-plugins=ServiceAccount"]);
  await until("the API server has created its namespaces", () => plane.kubectl(["get", "namespace", "kube-system"]));
  const created = await plane.kubectl(["apply", "--validate=strict", "--warnings-as-errors", "-f", MANIFEST]);
  expect(created).toBe(
    "configmap/etcd-backup created\nservice/etcd-backup created\ndaemonset.apps/etcd-backup created\n",
  );
  const { metadata, spec } = ofKind("DaemonSet").spec.template;
  const pod = {
    apiVersion: "v1",
    kind: "Pod",
    metadata: { ...metadata, name: "backup", namespace: "kube-system" },
    spec,
  };
  await plane.kubectl(["create", "--validate=strict", "-f", "-"], JSON.stringify(pod));
  const selector = Object.entries(ofKind("Service").spec.selector).map((pair) => pair.join("="));
  expect(await plane.kubectl(["-n", "kube-system", "get", "pods", "-o", "name", "-l", selector.join()])).toBe(
    "pod/backup\n",
  );
});
