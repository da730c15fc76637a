// The signs that a snapshot may be the wrong one for the data that it replaces. Each can be intended, so they only warn.
import { type Report, warning } from "@etcd-ts/cli";
import { type Member, v2KeysText } from "@etcd-ts/server/storage";
import { hasDefaultPeerUrl, hasRun, isSameServer, nameIn } from "./members.ts";
import type { ServedData } from "./old-data.ts";

type SnapshotData = Pick<ServedData, "members" | "access">;

/** A restore changes the IDs, and a move changes the URLs. Names are no proof, because many clusters have the same. */
const isSame = (a: Member, b: Member): boolean =>
  a.id === b.id || isSameServer(a, b) || a.peerUrls.some((url) => b.peerUrls.includes(url));

/** etcd's restore without flags leaves such a member, which tells nothing about its cluster until etcd has run on it. */
const isAnonymous = (member: Member): boolean => hasDefaultPeerUrl(member) && !hasRun(member);

function otherCluster({ members }: SnapshotData, old: ServedData): Report {
  if (members.length === 0 || old.members.every(isAnonymous)) return undefined;
  if (members.some((member) => old.members.some((other) => isSame(member, other)))) return undefined;
  const names = members.map((member) => nameIn(members, member)).sort();
  return warning(
    `the snapshot shares no member with the old data, so it may be the wrong file, from another cluster. Its members are: ${names.join(", ")}.`,
  );
}

function otherAccess({ access }: SnapshotData, { access: old }: ServedData): Report {
  if (!access || !old?.isAuthEnabled) return undefined;
  if (!access.isAuthEnabled) {
    return warning(
      "authentication is on in the old data, but off in the snapshot. After the restore, every client that can connect " +
        "can read and write all keys, until you enable it again.",
    );
  }
  if (Buffer.compare(access.rootPasswordHash, old.rootPasswordHash) === 0) return undefined;
  return warning(
    "the stored password of root differs between the snapshot and the old data. " +
      "After the restore, root needs the password that it had when the snapshot was saved.",
  );
}

const droppedV2Keys = ({ v2Keys }: ServedData): Report =>
  v2Keys.length > 0 &&
  warning(`the old data has ${v2KeysText(v2Keys)}. No snapshot holds such keys, so the restored cluster lacks them.`);

export const doubtsAbout = (snapshot: SnapshotData, old: ServedData): Report => [
  otherCluster(snapshot, old),
  otherAccess(snapshot, old),
  droppedV2Keys(old),
];
