import { once } from "node:events";
import { request } from "node:http";
import { CAUSE_HEADER } from "@etcd-ts/client/net";
import { expect, it } from "vitest";
import { FakePods } from "../testing/pods/cluster.ts";
import type { Kubectl } from "./kubectl.ts";
import { SettingsReader } from "./settings.ts";
import { Tunnel } from "./tunnel.ts";

it.each([
  ["a:2379", "etcd does not run in pod/etcd-0"],
  ["a:2380", "2380 is no client port of pod/etcd-0"],
  ["other:2379", "other is not the name of one pod"],
])("the tunnel leads only to the pods' client ports, and answers for %s that %s", async (path, cause) => {
  const pod = new FakePods().api.pods[0]!;
  const kubectl = { pod: async () => pod } as unknown as Kubectl;
  await using tunnel = new Tunnel(kubectl, [await new SettingsReader(kubectl).read(pod)]);
  const [{ headers }, socket] = await once(
    request(await tunnel.listen([]), { method: "CONNECT", path }).end(),
    "connect",
  );
  socket.destroy();
  expect(headers[CAUSE_HEADER]).toBe(cause);
});
