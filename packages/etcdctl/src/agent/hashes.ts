// Compares the members' hashes, for `cluster doctor` under a CORRUPT alarm.
import { hexId } from "@etcd-ts/cli";
import type { CommandContext } from "../context.ts";
import { type Compared, compareHashes } from "../members/hashes.ts";

export interface HashRequest {
  /** Voters. IDs are in hexadecimal. */
  readonly members: readonly (Pick<Compared, "name" | "endpoint" | "dbSize"> & { readonly id: string })[];
}

/** Returns the pairs of IDs whose hashes differ; null if they could not be compared. */
export async function differentHashes({ members }: HashRequest, context: CommandContext): Promise<string[][] | null> {
  const endpoints = members.map(({ endpoint }) => endpoint);
  await using connected = await context.connect({ endpoints, cluster: "any", isProbe: true });
  const compared = members.map((member) => ({ ...member, id: BigInt(`0x${member.id}`), isLearner: false }));
  const { differences, areHashesEqual } = await compareHashes(connected, compared);
  return areHashesEqual === undefined ? null : differences.map(({ ids }) => ids.map(hexId));
}
