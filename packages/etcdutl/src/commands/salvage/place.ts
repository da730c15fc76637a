// Finds out whether a salvaged directory is the one on which etcd runs. People salvage copies, and the disks of other
// machines. A restore into such a path succeeds, and etcd then starts without it.
import path from "node:path";
import type { Salvaged } from "@etcd-ts/server/salvage";
import { fileTimesOf, isCopiedInTurn, isCopy, isOriginal } from "../../input/file-times.ts";
import { isOfThisMachine } from "../../this-machine.ts";

/**
 * - `usual`: a path at which etcd's installers put the data directory
 * - `here`: another path on the member's own machine, or its container's volume
 * - `copy`: a copy on the member's own machine
 * - `elsewhere`: nothing shows that this is the member's machine
 */
export type Place = "usual" | "here" | "copy" | "elsewhere";

const USUAL_DATA_DIR = /^\/var\/lib\/(?:etcd(?:\/default(?:\.etcd)?)?|rancher\/(?:k3s|rke2)\/server\/db\/etcd)$/;
/** The volumes of etcd's manual for Docker and of Bitnami's image. A tools container lacks the member's address. */
const CONTAINER_DATA_DIRS = ["/etcd-data", "/bitnami/etcd/data"];

export async function placeOf({ files, member, members, hasOtherVoters }: Salvaged): Promise<Place> {
  if (!files) return "elsewhere";
  const dataDir = files.dataDir === undefined ? "" : path.resolve(files.dataDir);
  if (USUAL_DATA_DIR.test(dataDir) || CONTAINER_DATA_DIRS.includes(dataDir)) return "usual";

  const times = fileTimesOf(files);
  const urls = (member ? [member] : members).flatMap(({ peerUrls }) => peerUrls);
  const answers = await Promise.all(urls.map(isOfThisMachine));
  if (urls.length === 0 || answers.includes(true))
    return isCopy(times) || isCopiedInTurn(files, times) ? "copy" : "here";

  // A container's volume has an address that neither its host nor a tools pod has.
  const mayBeOtherDisk = hasOtherVoters && answers.includes(false);
  return isOriginal(times) && !mayBeOtherDisk ? "here" : "elsewhere";
}
