/** Finds the members of the cluster in the `.snap` file, the log and the database. */
import { membersOfLog } from "../etcdserver/internal.ts";
import { utf8Text } from "../lib/bytes.ts";
import { Snapshot } from "../pb/raftpb.ts";
import { emptyV2Content, encodeV2Store, type Member, memberFromJson } from "../storage/index.ts";
import type { Remains } from "../storage/internal.ts";
import { appliedOf } from "./candidate.ts";
import type { Requests } from "./requests.ts";

/** Returns no member if no file has the list. */
export function findMembers({ snap, databases, log }: Remains, { confChanges, attributes }: Requests): Member[] {
  const trees = databases.flatMap((database) => database.trees);
  const listing = trees.find(({ tables }) => tables.get("members")?.length);
  const tree =
    listing ?? (snap || log.indexes[0] === 1 ? undefined : databases[0]?.searchTrees(Number.POSITIVE_INFINITY)[0]);
  const rows = tree?.tables.get("members") ?? [];
  const stored = new Map(rows.map(([, value]) => memberFromJson(utf8Text(value))).map((member) => [member.id, member]));
  // Older releases of etcd do not keep the bucket up to date.
  const isLogWhole = log.indexes[0] === 1 && log.isUnbroken(0, log.lastIndex);
  const ofTree = Snapshot.create({ data: encodeV2Store({ ...emptyV2Content(), members: stored }) });
  const [from, index] = isLogWhole
    ? [undefined, 0]
    : snap
      ? [snap, snap.metadata.index]
      : [ofTree, tree ? appliedOf(tree).index : 0];
  let members: Member[];
  try {
    members = membersOfLog(
      from,
      confChanges.filter((entry) => entry.index > index),
    );
  } catch {
    // An entry without a verified checksum may be anything.
    members = membersOfLog(from, []);
  }
  return members.map((member) => {
    const { name, clientUrls } =
      attributes.get(member.id) ?? (member.name ? member : (stored.get(member.id) ?? member));
    return { ...member, name, clientUrls };
  });
}
