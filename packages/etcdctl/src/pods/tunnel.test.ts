import { once } from "node:events";
import { request } from "node:http";
import { CAUSE_HEADER, dial, parseEndpoint, proxyOf } from "@etcd-ts/client/net";
import { expect, it } from "vitest";
import { FakePods } from "../testing/pods/cluster.ts";
import { endpointOf, podsAt } from "./addresses.ts";
import { Kubectl } from "./kubectl.ts";
import { type EtcdPod, SettingsReader } from "./settings.ts";
import { Tunnel } from "./tunnel.ts";

/** Returns three pods that do not run. `$N` in their command stands for the pod's name. */
async function podsWith(...command: string[]): Promise<{ kubectl: Kubectl; all: EtcdPod[] }> {
  const { api, here } = new FakePods();
  const kubectl = new Kubectl({ context: "", namespace: "" }, { env: {}, launch: here });
  const all = api.pods.map((pod, i) => {
    api.stopped.add(i);
    pod!.spec.subdomain = "headless";
    pod!.spec.containers[0]!.command = command.map((word) => word.replaceAll("$N", `etcd-${i}`));
    return new SettingsReader(kubectl).read(pod!);
  });
  return { kubectl, all: await Promise.all(all) };
}

const BITNAMI = "--advertise-client-urls=https://service:2379,https://$N.headless:2379";

it.each([
  [[BITNAMI], "https://etcd-1.headless:2379"],
  [["--advertise-client-urls=http://0.0.0.0:1", "--initial-advertise-peer-urls=http://$N.x:2"], "http://etcd-1.x:1"],
  [["--advertise-client-urls=http://127.0.0.1:1"], "http://etcd-1.headless.shop.svc:1"],
  [["sh", "-c", "etcd --advertise-client-urls=http://$HOSTNAME:2379"], "etcd-1.headless.shop.svc:2379"],
  [["--config-file=/etcd.yml"], "etcd-1.headless.shop.svc:2379"],
])("a pod with the command %j has the endpoint %s, which leads only there", async (command, endpoint) => {
  const { all } = await podsWith(...command);
  expect(endpointOf(all[1]!, all)).toBe(endpoint);
  expect(podsAt(parseEndpoint(endpoint, false).host, all)).toEqual([all[1]]);
});

it.each([
  ["service", 3],
  ["localhost", 3],
  ["etcd-1.headless.shop.svc.cluster.local", 1],
  ["etcd-1.headless.other.svc.cluster.local", 0],
])("the host %s stands for %i pods", async (host, count) => {
  expect(podsAt(host, (await podsWith(BITNAMI)).all)).toHaveLength(count);
});

it.each([
  ["etcd-0.headless:2379", "etcd does not run in pod/etcd-0"],
  ["other.invalid:2379", "other.invalid is not the name of a pod"],
])("the tunnel answers for %s that %s", async (endpoint, cause) => {
  const { kubectl, all } = await podsWith(BITNAMI);
  await using _ = await Tunnel.open(kubectl, all);
  await expect(dial(parseEndpoint(endpoint, false))).rejects.toThrow(cause);
});

it("the tunnel does not lead to localhost of a pod whose etcd listens elsewhere", async () => {
  const { kubectl, all } = await podsWith("--listen-client-urls=http://10.0.0.1:2379");
  const running = { name: "etcd", restartCount: 0, state: { running: {} } };
  for (const { pod } of all) Object.assign(pod.status, { containerStatuses: [running] });
  await expect(Tunnel.open(kubectl, all)).rejects.toThrow("has neither localhost nor 0.0.0.0");
});

it("the tunnel forwards no other port than the client port, whoever asks", async () => {
  const { kubectl, all } = await podsWith(BITNAMI);
  await using _ = await Tunnel.open(kubectl, all);
  const { host, port } = proxyOf(parseEndpoint("service:2379", false))!;
  const [{ headers }, socket] = await once(
    request({ host, port, method: "CONNECT", path: "etcd-0:2380" }).end(),
    "connect",
  );
  socket.destroy();
  expect(headers[CAUSE_HEADER]).toBe("2380 is not a client port of pod/etcd-0");
});

it("the tunnel takes a member's loopback URL, but not S3 or a mirror's destination, and nothing after its end", async () => {
  const { kubectl, all } = await podsWith(BITNAMI);
  const isTaken = (endpoint: string): boolean => proxyOf(parseEndpoint(endpoint, false), {}) !== undefined;
  {
    await using tunnel = await Tunnel.open(kubectl, all);
    tunnel.bypass("mirror:2379");
    expect(["127.0.0.1:2379", "mirror:2379"].map(isTaken)).toEqual([true, false]);
    expect(proxyOf({ host: "s3", port: 2379 }, {})).toBeUndefined();
    expect(() => tunnel.bypass("etcd-0.headless:2379")).toThrow("is also the address of a pod");
  }
  expect(isTaken("127.0.0.1:2379")).toBe(false);
});
