import { Cluster } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import type { CommandContext } from "../../context.ts";
import { view } from "./view.ts";

/** The leader has committed index 10. The follower reports these applied indexes in turn, and then stays at the last. */
function contextOf(applied: number[], timeoutMs: number): CommandContext {
  const members = ["a", "b"].map((name, i) => ({ id: BigInt(i + 1), name, peerUrls: [name], clientUrls: [name] }));
  const call = async (method: unknown, _: unknown, { endpoint }: { endpoint: string }) => {
    if (method === Cluster.methods.memberList) return { members };
    const index = endpoint === "a" ? 10 : applied.length > 1 ? applied.shift() : applied[0];
    const header = { clusterId: 1n, memberId: endpoint === "a" ? 1n : 2n };
    return { header, leader: 1n, raftIndex: index, raftAppliedIndex: index, errors: [] };
  };
  return {
    flags: { milliseconds: () => timeoutMs },
    endpoints: async () => ["a", "b"],
    connect: async () => ({ client: { call }, [Symbol.asyncDispose]: async () => {} }),
  } as unknown as CommandContext;
}

it.each([
  ["waits for a slow member to catch up", [7, 8, 10], 60_000, true],
  ["gives up on a stuck member after the command timeout", [7], 1, false],
])("view() %s", async (_, applied, timeoutMs, isCaughtUp) => {
  const { members } = await view({}, contextOf(applied, timeoutMs));
  expect(members.map(({ status }) => status?.isCaughtUp)).toEqual([true, isCaughtUp]);
});
