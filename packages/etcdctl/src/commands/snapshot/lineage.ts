// Where `snapshot save` learns the lineage of the new snapshot, and that of a stored one.
import { hexId } from "@etcd-ts/cli";
import { LINEAGE_ARGUMENT, type Lineage, type LineageReader } from "@etcd-ts/cli/operations";
import type { CallOptions } from "@etcd-ts/client";
import { Cluster, KV, Maintenance, type Member, type StatusResponse } from "@etcd-ts/client/wire";
import type { CommandContext, Connected } from "../../context.ts";
import { revisionOf } from "./status-at.ts";

/** Returns none if the member does not tell. */
export const membersAt = (client: Connected["client"], options: CallOptions): Promise<readonly Member[]> =>
  client.call(Cluster.methods.memberList, { linearizable: false }, options).then(
    ({ members }) => members,
    () => [],
  );

export const lineageOf = (status: StatusResponse, members: readonly Member[]): Lineage => ({
  memberIds: [...new Set([status.header?.memberId ?? 0n, ...members.map(({ id }) => id)])].map(hexId),
  revision: revisionOf(status),
  index: status.raftAppliedIndex,
});

/** Returns the state of the member once it has caught up with its leader; undefined if it has none. */
export async function latestLineage({ client, timeoutMs }: Connected): Promise<Lineage | undefined> {
  try {
    await client.call(KV.methods.range, { key: Uint8Array.of(0), countOnly: true }, { timeoutMs });
    const status = await client.call(Maintenance.methods.status, {}, { timeoutMs });
    return lineageOf(status, await membersAt(client, { timeoutMs }));
  } catch {
    return undefined;
  }
}

/** Only etcdutl can read a database. */
export const storedLineage =
  ({ flags, io }: CommandContext): LineageReader =>
  async (location) => {
    const words = [...io.sibling("etcdutl"), LINEAGE_ARGUMENT, location, flags.string("s3-endpoint")];
    await using child = await io.open({ words, isFed: false });
    return await new Promise<Lineage>((resolve, reject) => {
      child.onMessage((lineage) => resolve(lineage as Lineage));
      child.closed.then((reason) => reject(new Error(reason)), reject);
    });
  };
