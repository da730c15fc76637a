// A volume with the reclaim policy Delete loses its disk as soon as its claim is gone. No backup of etcd has that data.
import { shellCommand, terminalText } from "@etcd-ts/cli";
import { keyOf, namespaceKey, type Place } from "../keys.ts";
import { textAt } from "../values.ts";
import type { Cluster } from "./cluster.ts";
import type { Stored } from "./stored.ts";

export const isDeletedWhenReleased = ({ object }: Stored): boolean =>
  textAt(object, "spec", "persistentVolumeReclaimPolicy") === "Delete";

export function retainCommand(names: readonly string[]): string {
  return shellCommand([
    "kubectl",
    "patch",
    "pv",
    ...names,
    "-p",
    '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}',
  ]);
}

interface ClaimedVolume {
  readonly name: string;
  readonly claim: Place;
  readonly claimUid: string;
}

/** Returns the volumes whose disks go with their claims. */
export async function deletableVolumes(cluster: Cluster, prefix: string): Promise<ClaimedVolume[]> {
  const keys = cluster.keysOf({ prefix, resource: "persistentvolumes" }).map(({ key }) => key);
  return (await cluster.objects(keys)).filter(isDeletedWhenReleased).flatMap(({ place, object }) => {
    const [namespace, name, claimUid] = ["namespace", "name", "uid"].map((field) =>
      textAt(object, "spec", "claimRef", field),
    );
    const claim = { prefix, resource: "persistentvolumeclaims", namespace: namespace ?? "", name: name ?? "" };
    return claimUid ? { name: place.name, claim, claimUid } : [];
  });
}

/** Returns the lines that name volumes, and the command that saves their disks. */
export function volumeWarning(volumes: readonly ClaimedVolume[], reason: string): string[] {
  if (volumes.length === 0) return [];
  return [
    `Warning: ${reason}. These volumes have the reclaim policy Delete, so their disks are destroyed when their claims are gone:`,
    ...volumes.map(({ name, claim }) => `  volume ${name} of the claim ${claim.name} in ${claim.namespace}`),
    `Set the policy to Retain first: ${retainCommand(volumes.map(({ name }) => name))}`,
  ].map((line) => terminalText(line));
}

/** Returns the volumes whose claims are being deleted, or are gone. @param namespaces undefined for all */
export async function volumesAtRisk(
  cluster: Cluster,
  prefix: string,
  namespaces: ReadonlySet<string> | undefined,
): Promise<ClaimedVolume[]> {
  const atRisk: ClaimedVolume[] = [];
  for (const volume of await deletableVolumes(cluster, prefix)) {
    if (namespaces && !namespaces.has(volume.claim.namespace)) continue;
    const [claim, namespace] = [
      await cluster.object(keyOf(volume.claim)),
      await cluster.object(namespaceKey(prefix, volume.claim.namespace)),
    ];
    const isHeld = claim !== undefined && !claim.isTerminating && (claim.isOpaque || claim.uid === volume.claimUid);
    if (!isHeld || namespace?.isTerminating) atRisk.push(volume);
  }
  return atRisk;
}
