// Reads the state of members.
import { ERROR } from "@etcd-ts/cli";
import type { CallOptions } from "@etcd-ts/client";
import { KV, Maintenance, type StatusResponse, type RangeResponse } from "@etcd-ts/client/wire";
import type { CallClient, CommandContext, Connected } from "../context.ts";
import { errorText, exitWith, isDenied } from "../errors.ts";

export interface MemberStatus {
  readonly endpoint: string;
  readonly status: StatusResponse;
  readonly isLeader: boolean;
}

const READ_KEY = Buffer.from("health");

export const quorumOf = (voters: number): number => Math.floor(voters / 2) + 1;

async function statusOf({ client, timeoutMs }: Connected, endpoint: string): Promise<MemberStatus> {
  const status = await client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint: endpoint.trim() });
  return { endpoint, status, isLeader: status.leader === status.header?.memberId };
}

const leaderLast = (members: readonly MemberStatus[]): readonly MemberStatus[] =>
  members.toSorted((a, b) => Number(a.isLeader) - Number(b.isLeader));

/**
 * Returns the status of each endpoint that answers, the leader last, and reports the others on standard error.
 * @throws ExitError if none answers
 */
export async function memberStatuses(
  { io }: CommandContext,
  connected: Connected,
  endpoints: readonly string[],
): Promise<readonly MemberStatus[]> {
  const found: MemberStatus[] = [];
  let problem: unknown;
  for (const endpoint of endpoints) {
    try {
      found.push(await statusOf(connected, endpoint));
    } catch (error) {
      // All members have the same users.
      if (isDenied(error)) throw exitWith(ERROR, error);
      problem = error;
      if (endpoints.length > 1) io.err.write(`Could not get the status of ${endpoint}: ${errorText(error)}\n`);
    }
  }
  if (found.length === 0) throw exitWith(ERROR, problem);
  return leaderLast(found);
}

/** Makes a linearizable read. "Permission denied" counts as success: the leader has confirmed the read by then. */
export async function confirmRead(client: CallClient, options: CallOptions): Promise<RangeResponse | undefined> {
  try {
    return await client.call(KV.methods.range, { key: READ_KEY }, options);
  } catch (error) {
    if (errorText(error) !== "etcdserver: permission denied") throw error;
    return undefined;
  }
}

/** Returns 5 for the version 3.5.30. */
export const minorOf = (version: string): number => Number(version.split(".")[1]);
