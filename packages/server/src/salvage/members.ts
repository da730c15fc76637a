/** Finds the members of the cluster in the `.snap` file, the log and the database. */
import type { Member } from "../storage/index.ts";
import { memberTableOf, type Remains, trueMembers } from "../storage/internal.ts";
import type { Requests } from "./requests.ts";

/** Returns no member if no file has the list. */
export function findMembers({ snap, databases, log }: Remains, { confChanges, attributes }: Requests): Member[] {
  const trees = databases.flatMap((database) => database.trees);
  const listing = trees.find(({ tables }) => tables.get("members")?.length);
  const tree =
    listing ?? (snap || log.indexes[0] === 1 ? undefined : databases[0]?.searchTrees(Number.POSITIVE_INFINITY)[0]);
  const table = tree && memberTableOf((bucket) => tree.tables.get(bucket) ?? []);
  const isLogWhole = log.indexes[0] === 1 && log.isUnbroken(0, log.lastIndex);
  const from = isLogWhole ? "first entry" : (snap ?? "table");
  let members: ReadonlyMap<bigint, Member>;
  try {
    ({ members } = trueMembers({ from, table, entries: confChanges }));
  } catch {
    // An entry without a verified checksum may be anything.
    ({ members } = trueMembers({ from, table, entries: [] }));
  }
  return [...members.values()].map((member) => {
    const { name, clientUrls } = attributes.get(member.id) ?? member;
    return { ...member, name, clientUrls };
  });
}
