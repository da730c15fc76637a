/** What a database says about the members of its cluster. */
import { equalBytes, utf8Text } from "../../lib/bytes.ts";
import { isJsonObject, type JsonValue, jsonId, parseJson } from "../../lib/json.ts";
import type { Store } from "../convert/store.ts";
import { copyRows, type Row } from "../pages/rows.ts";
import { type Member, memberFromJson, readConsistentIndex } from "../schema/index.ts";
import { metaKeys } from "../schema/meta.ts";

/** The rows as they are stored, which may be outdated. `trueMembers` corrects them. */
export interface MemberTable {
  /** The consistent index of the database. */
  readonly index: number;
  readonly members: ReadonlyMap<bigint, Member>;
  readonly removed: ReadonlySet<bigint>;
  /** The voters of `meta/confState`. etcd 3.4 writes none, and etcd's restore keeps those of the old cluster. */
  readonly voters: readonly bigint[];
  /** The learners of `meta/confState`. */
  readonly learners: readonly bigint[];
}

/** Throws if a member's record is malformed. */
export function memberTableOf(rowsOf: (bucket: "members" | "members_removed" | "meta") => readonly Row[]): MemberTable {
  const meta = rowsOf("meta");
  const peek = (_: string, wanted: Uint8Array) => meta.find(([key]) => equalBytes(key, wanted))?.[1];
  const members = rowsOf("members").map(([, value]) => memberFromJson(utf8Text(value)));
  const removed = rowsOf("members_removed").map(([key]) => utf8Text(key));
  return {
    index: readConsistentIndex({ peek }).index,
    members: new Map(members.map((member) => [member.id, member])),
    removed: new Set(removed.filter((id) => /^[0-9a-f]{1,16}$/.test(id)).map((id) => BigInt(`0x${id}`))),
    voters: idsIn(peek("meta", metaKeys.confState), "voters"),
    learners: idsIn(peek("meta", metaKeys.confState), "learners"),
  };
}

export const readMemberTable = (store: Store): MemberTable => memberTableOf((bucket) => copyRows(store.cursor(bucket)));

function idsIn(confState: Uint8Array | undefined, list: "voters" | "learners"): bigint[] {
  try {
    const parsed = confState && parseJson(utf8Text(confState));
    const ids = isJsonObject(parsed) ? parsed[list] : undefined;
    return Array.isArray(ids) ? ids.flatMap((id: JsonValue) => jsonId(id) ?? []) : [];
  } catch {
    // The row only corrects the others, so they are still of use if it is damaged.
    return [];
  }
}
