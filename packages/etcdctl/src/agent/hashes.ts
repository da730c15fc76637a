// Compares the members' data, under a CORRUPT alarm, and after the start of a member whose history is unknown.
import { hexId } from "@etcd-ts/cli";
import { KV } from "@etcd-ts/client/wire";
import type { CommandContext, Connected } from "../context.ts";
import { type Compared, compareHashes, pairsOf } from "../members/hashes.ts";
import { ANY_READ } from "./view.ts";

export interface HashRequest {
  /** Voters. IDs are in hexadecimal. */
  readonly members: readonly (Pick<Compared, "name" | "endpoint" | "dbSize"> & { readonly id: string })[];
}

/** In one history, no linearizable read has a lower revision than an earlier one. Hashes need a revision that both still have. */
async function goesBack({ client, timeoutMs }: Connected, endpoints: readonly string[]): Promise<boolean> {
  let highest = 0;
  for (const endpoint of endpoints) {
    const answer = await client.call(KV.methods.range, ANY_READ, { timeoutMs, endpoint }).catch(() => undefined);
    const revision = answer?.header?.revision ?? highest;
    if (revision < highest) return true;
    highest = revision;
  }
  return false;
}

/** Returns the pairs of IDs whose data differs; null if they could not be compared. */
export async function differentHashes({ members }: HashRequest, context: CommandContext): Promise<string[][] | null> {
  const endpoints = members.map(({ endpoint }) => endpoint);
  await using connected = await context.connect({ endpoints, cluster: "any", isProbe: true });
  const apart: string[][] = [];
  for (const [a, b] of pairsOf(members))
    if (await goesBack(connected, [a.endpoint, b.endpoint, a.endpoint])) apart.push([a.id, b.id]);
  if (apart.length > 0) return apart;

  const compared = members.map((member) => ({ ...member, id: BigInt(`0x${member.id}`), isLearner: false }));
  const { differences, areHashesEqual } = await compareHashes(connected, compared);
  return areHashesEqual === undefined ? null : differences.map(({ ids }) => ids.map(hexId));
}
