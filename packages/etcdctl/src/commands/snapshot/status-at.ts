// Asks other members than the one that a save uses.
import { Maintenance, type StatusResponse } from "@etcd-ts/client/wire";
import type { CommandContext } from "../../context.ts";

export interface Answer {
  readonly endpoint: string;
  readonly status: StatusResponse;
}

export const revisionOf = ({ header }: StatusResponse): number => header?.revision ?? 0;

/** Returns the members that answer, the one with the latest data first. Sends no password, and needs no leader. */
export async function statusesAt(
  context: CommandContext,
  endpoints: readonly string[],
  timeoutMs: number,
): Promise<Answer[]> {
  const ask = async (endpoint: string): Promise<Answer> => {
    const options = { isProbe: true, isAnonymous: true, isOptional: true };
    await using probe = await context.connect({ ...options, endpoints: [endpoint] });
    return { endpoint, status: await probe.client.call(Maintenance.methods.status, {}, { endpoint, timeoutMs }) };
  };
  const answers = await Promise.all(endpoints.map((endpoint) => ask(endpoint.trim()).catch(() => [])));
  return answers
    .flat()
    .sort((a, b) => revisionOf(b.status) - revisionOf(a.status) || b.status.raftIndex - a.status.raftIndex);
}
