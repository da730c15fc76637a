import { Cluster, Code, KV } from "@etcd-ts/client/wire";
import { etcdErrorFromStatus } from "@etcd-ts/client/wire/internal";
import { expect, it } from "vitest";
import type { CommandContext } from "../context.ts";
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

it.each([
  [Code.InvalidArgument, "etcdserver: user name is empty", true],
  [Code.PermissionDenied, "etcdserver: permission denied", true],
  [Code.DataLoss, "etcdserver: corrupt cluster", true],
  [Code.Unavailable, "etcdserver: request timed out", false],
  [Code.DeadlineExceeded, "context deadline exceeded", false],
])("view() tells from a read that fails with %d %s whether a voter serves", async (code, message, isServing) => {
  const context = contextOf([10], 1);
  const connect: CommandContext["connect"] = async (options) => {
    const connected = await context.connect(options);
    const call: typeof connected.client.call = (method, request, callOptions) =>
      Object.is(method, KV.methods.range)
        ? Promise.reject(etcdErrorFromStatus(code, message))
        : connected.client.call(method, request, callOptions);
    return { ...connected, client: { ...connected.client, call } };
  };
  const { members } = await view({}, { ...context, connect });
  expect(members.map(({ status }) => status?.isServing)).toEqual([isServing, isServing]);
});

it("view() logs in if the client certificate names no user", async () => {
  const context = contextOf([10], 1);
  const call = () => Promise.reject(etcdErrorFromStatus(Code.FailedPrecondition, "etcdserver: user name not found"));
  const connect: CommandContext["connect"] = async (options) => {
    const connected = await context.connect(options);
    return options?.isAnonymous ? { ...connected, client: { ...connected.client, call } } : connected;
  };
  expect(await view({}, { ...context, connect })).toMatchObject({ leader: "1", failures: [] });
});

/** Each URL leads to these members in turn, and any other is down. An ID above 10 belongs to another cluster. */
function clusterOf(advertised: string[], endpoints: string[], routes: Record<string, number[]>) {
  const members = advertised.map((url, i) => ({ id: BigInt(i + 1), name: "", peerUrls: [], clientUrls: [url] }));
  const calls: string[] = [];
  const call = async (method: unknown, _: unknown, { endpoint }: { endpoint: string }) => {
    if (method === Cluster.methods.memberList) return { members };
    calls.push(endpoint);
    const ids = routes[endpoint];
    if (!ids) throw new Error("down");
    const id = ids[calls.filter((each) => each === endpoint).length % ids.length] ?? 0;
    const header = { clusterId: id > 10 ? 2n : 1n, memberId: BigInt(id) };
    return { header, leader: 0n, raftIndex: 1, raftAppliedIndex: 1, errors: [] };
  };
  const connect = async () => ({ client: { call }, [Symbol.asyncDispose]: async () => {} });
  const context = { flags: { milliseconds: () => 1 }, endpoints: async () => endpoints, connect };
  return { calls, viewed: view({}, context as unknown as CommandContext) };
}

it("view() does not take a load balancer for the member that has answered there first", async () => {
  const { members } = await clusterOf(["lb", "lb"], ["lb"], { lb: [2, 1] }).viewed;
  expect(members.map(({ status }) => status)).toEqual([undefined, undefined]);
  expect(members[0]?.silence).toContain("several members answer there in turn");
});

it("view() asks a member that is down only once, and needs no leader", async () => {
  const { calls, viewed } = clusterOf(["a", "b", "c"], ["a", "b"], { a: [1] });
  expect(await viewed).toMatchObject({
    members: [{ status: { endpoint: "a" } }, { silence: "does not answer at b: down" }, { id: "3" }],
    failures: ["b: down", "c: down"],
  });
  expect(calls).toEqual(["a", "b", "c"]);
});

it("view() finds another cluster at the URL of a silent member", async () => {
  expect(await clusterOf(["a", "b"], ["a"], { a: [1], b: [11] }).viewed).toMatchObject({
    members: [{ id: "1" }, { silence: expect.stringContaining("another cluster") }],
    foreignMembers: [{ endpoint: "b", id: "b" }],
  });
});

it.each([[{}], [{ local: [11] }]])("view() ignores the URL of a member that answers elsewhere: %j", async (routes) => {
  expect(await clusterOf(["local"], ["tunnel"], { tunnel: [1], ...routes }).viewed).toMatchObject({
    members: [{ status: { endpoint: "tunnel" } }],
    foreignMembers: [],
    failures: [],
  });
});
