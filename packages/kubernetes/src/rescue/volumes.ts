// A volume with the reclaim policy Delete loses its disk as soon as its claim is gone. No backup of etcd has that data.
import { shellCommand, terminalText } from "@etcd-ts/cli";
import { keyOf, namespaceKey, type Place, placeText } from "../keys.ts";
import { textAt } from "../values.ts";
import type { Cluster } from "./cluster.ts";
import type { Outcome } from "./outcome.ts";
import { listText, type Stored } from "./stored.ts";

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

/** Refuses changes that delete or replace a claim, or its owners, if Kubernetes would then destroy the claim's disk. */
export async function checkDisks(outcome: Outcome): Promise<void> {
  const { cluster, puts, deletes } = outcome;
  /** The garbage collector deletes an object once all of its owners are gone. */
  async function stays(state: Cluster | Outcome, key: string, uid: string, path: string[] = []): Promise<boolean> {
    const object = await state.object(key);
    if (!object || !(object.isOpaque || object.uid === uid)) return false;
    if (object.owners.length === 0 || path.includes(key)) return true;
    for (const owner of object.owners) {
      const keys = await cluster.ownerKeys(object.place, owner);
      if (!keys) return true;
      for (const each of keys) if (await stays(state, each, textAt(owner, "uid"), [...path, key])) return true;
    }
    return false;
  }

  const places = [...deletes, ...puts.keys()].flatMap((key) => cluster.listed(key)?.place ?? []);
  for (const prefix of new Set(places.map((place) => place.prefix))) {
    const volumes = await deletableVolumes(cluster, prefix);
    await cluster.objects(volumes.map(({ claim }) => keyOf(claim))); // reads them in batches
    const lost: ClaimedVolume[] = [];
    for (const volume of volumes) {
      const key = keyOf(volume.claim);
      if (!(await stays(outcome, key, volume.claimUid)) && (await stays(cluster, key, volume.claimUid)))
        lost.push(volume);
    }
    if (lost.length > 0) {
      const names = listText(lost.map(({ name, claim }) => `the volume ${name} of ${placeText(claim)}`));
      const problem = `this removes claims whose volumes have the reclaim policy Delete, so Kubernetes would destroy their disks: ${names}`;
      const claims = lost.flatMap(({ claim }) => puts.get(keyOf(claim)) ?? []);
      outcome.refuse(claims, `${problem}; first run \`${retainCommand(lost.map(({ name }) => name))}\``);
    }

    const claim = cluster.keysOf({ prefix, resource: "persistentvolumeclaims" }).find(({ key }) => deletes.has(key));
    const all = await cluster.objects(cluster.keysOf({ prefix, resource: "persistentvolumes" }).map(({ key }) => key));
    if (claim && all.some(({ isOpaque }) => isOpaque)) {
      const problem = `the volumes are encrypted, so it is unknown whether deleting ${placeText(claim.place)} destroys a disk`;
      outcome.problems.push(`${problem}: add --encryption-config, or delete the claim with kubectl`);
    }
  }
}

/** Returns the lines that name volumes, and the command that saves their disks. */
export function volumeWarning(volumes: readonly ClaimedVolume[]): string[] {
  if (volumes.length === 0) return [];
  return [
    "Warning: claims are being deleted, or have been. These volumes have the reclaim policy Delete, so their disks are destroyed when their claims are gone:",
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
