import type { Client } from "@etcd-ts/client";
import { ClusterChoice } from "@etcd-ts/client/internal";
import { expect, test } from "vitest";
import { OtherMembers } from "./other-members.ts";

const LOCAL = "https://127.0.0.1:2379";
const [A, B, C] = ["https://a:2379", "https://b:2379", "https://c:2379"];

/** Returns a backup at `endpoint` that follows cluster 1, whose members advertise these URLs. */
function backupOf(urls: readonly string[], endpoint = LOCAL) {
  const members = urls.map((url, at) => ({ id: BigInt(at), clientUrls: [url] }));
  const client = {
    endpoints: [endpoint] as readonly string[],
    setEndpoints(endpoints: readonly string[]) {
      client.endpoints = endpoints;
    },
    call: async () => ({ header: { clusterId: 1n }, members }),
  };
  const choice = new ClusterChoice({ hasSeveral: true, follows: true, warn() {} });
  choice.assume(1n);
  const others = new OtherMembers(client as unknown as Client, choice, true);
  const meetWiped = () => {
    const identity = { clusterId: 2n, hasLeader: true, members: [{ id: 9n, clientUrls: [A] }] };
    choice.review([{ endpoint, identity }], { isComplete: true, leftMs: 5_000 });
    return { clusterId: choice.cluster?.clusterId, endpoints: client.endpoints };
  };
  return { others, client, meetWiped };
}

test("a backup turns to the other members only while its own is in another cluster", async () => {
  const { others, client, meetWiped } = backupOf([A, B, C]);
  await others.read({});
  expect(client.endpoints).toEqual([LOCAL]);
  expect(meetWiped()).toEqual({ clusterId: 1n, endpoints: [LOCAL, B, C] });
  await others.read({});
  expect(client.endpoints).toEqual([LOCAL]);
});

test.each([
  ["has one member", [B]],
  ["advertises one URL for all", ["https://localhost:2379", "https://localhost:2379"]],
  ["has no other member with TLS", [A, "http://b:2379"]],
])("a backup follows the new cluster if the old one %s", async (_, urls) => {
  const { others, meetWiped } = backupOf(urls);
  await others.read({});
  expect(meetWiped()).toEqual({ clusterId: 2n, endpoints: [LOCAL] });
});

test.each([
  [LOCAL, 1n],
  [A, 1n],
  ["https://elsewhere:2379", 2n],
])("a backup that starts again at %s takes cluster %s", async (endpoint, clusterId) => {
  const { others, meetWiped } = backupOf([], endpoint);
  others.remember(await backupOf([A, B, C]).others.read({}));
  expect(meetWiped().clusterId).toBe(clusterId);
});
