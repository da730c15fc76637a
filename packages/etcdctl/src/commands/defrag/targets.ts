// Lists what a plain `defrag` works on. The command and its dry run share this, and so reach the same members.
import { endpointKey } from "@etcd-ts/client/net";
import { Maintenance, type Member, type MemberListResponse, type StatusResponse } from "@etcd-ts/client/wire";
import { directUrls } from "../../members/member-urls.ts";
import type { CommandContext, Connected } from "../../context.ts";
import { isProxy, locate, searchOf, titleOf } from "../../maintenance/survey.ts";
import { listMembers } from "../endpoint.ts";

export interface Target {
  readonly endpoint: string;
  /** With --cluster, the member that advertises the endpoint. */
  readonly member?: Member;
}

export interface Targets {
  readonly all: readonly Target[];
  /** Undefined without --cluster. */
  readonly list?: MemberListResponse;
  /** The endpoints that a client needs to reach them. */
  readonly endpoints: readonly string[];
  /** Those of --endpoints that no member advertises, such as forwarded ports. */
  readonly detours: readonly string[];
}

export interface Reached {
  readonly endpoint: string;
  readonly status: StatusResponse;
}

/** Returns --endpoints or, with --cluster, each member that has started. */
export async function listTargets(context: CommandContext): Promise<Targets> {
  const given = await context.endpoints();
  if (!context.flags.bool("cluster"))
    return { all: given.map((endpoint) => ({ endpoint })), endpoints: given, detours: [] };

  await using connected = await context.connect({ cluster: "one" });
  const list = await listMembers(connected);
  const all = list.members.flatMap((member) =>
    directUrls(member, list.members)
      .slice(0, 1)
      .map((endpoint) => ({ endpoint, member })),
  );
  const urls = list.members.flatMap(({ clientUrls }) => clientUrls);
  const detours = given.map((each) => each.trim()).filter((each) => !urls.map(endpointKey).includes(endpointKey(each)));
  return { all, list, endpoints: [...new Set([...urls, ...detours])], detours };
}

/** Returns where the target's own member answers. @throws if it does not answer within --command-timeout */
export async function reach(
  connected: Connected,
  { endpoint, member }: Target,
  { list, detours }: Targets,
): Promise<Reached> {
  const { client, timeoutMs } = connected;
  const ask = (at: string): Promise<StatusResponse> =>
    client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint: at.trim() });
  if (!member || !list || isProxy(member)) return { endpoint, status: await ask(endpoint) };

  const found = await locate(member, searchOf(list, detours, ask), connected);
  if ("answer" in found) return { endpoint: found.endpoint, status: found.answer };
  const advice =
    found.barrier === "other member" ? "; add its own address to --endpoints, or defragment it on its machine" : "";
  throw found.cause ?? new Error(`${titleOf(member)} ${found.problem}${advice}`);
}
