import { EtcdError } from "@etcd-ts/client/wire";
import type { Quota } from "../apply/quota.ts";
import type { Proposals } from "../consensus/proposals.ts";
import type { DiskRoom } from "../disk-room.ts";

/** Returns the refusal of a client's write that has no room. Only the quota raises the alarm. */
export function refusalForSpace(
  { disk, proposals }: { readonly disk: DiskRoom; readonly proposals: Proposals },
  quota: Quota,
  costBytes: number,
): Promise<never> | undefined {
  if (!quota.allows(costBytes)) return proposals.refuseForSpace();
  return disk.allows(costBytes) ? undefined : Promise.reject(new EtcdError("NoSpace"));
}
