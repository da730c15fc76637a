// Chooses the members of a restored cluster: from the flags, else from the old data, else from the snapshot.
import { DEFAULT_PEER_URL } from "@etcd-ts/cli";
import { type Member, parseInitialCluster } from "@etcd-ts/server/storage";
import { hex } from "../../../print.ts";
import type { Options } from "./options.ts";

export interface Decided<T> {
  readonly value: T;
  readonly origin: "the flags" | "the old data" | "the snapshot" | "the clock" | "the default";
}

/** The voters in the form of --initial-cluster, and all members as they were stored. */
export type MemberList = Decided<string> & { readonly stored: readonly Member[] };

/** The members of the new cluster. The value has the form of --initial-cluster. */
export type Cluster = Decided<string> & { readonly urlsByName: ReadonlyMap<string, readonly string[]> };

export const clusterOf = ({ value, origin }: Decided<string>): Cluster => ({
  value,
  origin,
  urlsByName: parseInitialCluster(value),
});

export interface LocalMember {
  readonly name: Decided<string>;
  /** Comma-separated. */
  readonly peerUrls: Decided<string>;
}

/** Returns the name, or the ID if the name is unknown or not unique. A member publishes its own name at each start. */
export const nameIn = (members: readonly Member[], { id, name }: Member): string =>
  /^[^,=]+$/.test(name) && !members.some((other) => other.id !== id && other.name === name) ? name : hex(id);

export type Server = Pick<Member, "name" | "peerUrls" | "clientUrls">;

/** A member publishes its client URLs when it starts. */
export const hasRun = ({ clientUrls }: Server): boolean => clientUrls.length > 0;

export const hasDefaultPeerUrl = ({ peerUrls }: Server): boolean => peerUrls.join() === DEFAULT_PEER_URL;

/**
 * Returns whether two records are of one etcd, before and after any restore. etcd's restore without flags records the
 * default peer URL for every etcd, which then publishes only its name and its client URLs.
 */
export function isSameServer(a: Server, b: Server): boolean {
  const share = (kind: "peerUrls" | "clientUrls"): boolean => a[kind].some((url) => b[kind].includes(url));
  return [a, b].some(hasDefaultPeerUrl) ? a.name === b.name && share("clientUrls") : share("peerUrls");
}

export const snapshotMembers = (lists: readonly MemberList[]): readonly Member[] =>
  lists.find(({ origin }) => origin === "the snapshot")?.stored ?? [];

export const clusterText = (name: string, peerUrls: readonly string[]): string =>
  peerUrls.map((url) => `${name}=${url}`).join();

/** Returns the voters in the form of --initial-cluster. */
export const votersText = (members: readonly Member[]): string =>
  members
    .filter(({ isLearner }) => !isLearner)
    .map((member) => clusterText(nameIn(members, member), member.peerUrls))
    .sort()
    .join();

export const memberJson = ({ id, name, peerUrls }: Member) => ({ id: hex(id), name, peerURLs: peerUrls });

/** etcd's legacy `backup` replaces all members with one of this name, which tells nothing about their cluster. */
const isPlaceholder = ({ stored }: MemberList): boolean =>
  stored.length === 1 && stored[0]?.name === "etcdctl-v2-backup";

/** Returns the lists that name any member, the one with the highest priority first. */
export function memberLists(typed: string | undefined, old: readonly Member[], saved: readonly Member[]): MemberList[] {
  const lists: MemberList[] = [
    { origin: "the old data", value: votersText(old), stored: old },
    { origin: "the snapshot", value: votersText(saved), stored: saved },
  ];
  const usable = lists.filter(({ value }) => value !== "");
  if (typed !== undefined) usable.unshift({ origin: "the flags", value: typed, stored: [] });
  return usable.filter((list, i) => i === 0 || !isPlaceholder(list));
}

/**
 * Finds the member of this machine in the list. The only member of a stored list takes the name and URLs of the flags.
 * @param own the member of the old data
 */
export function chooseLocalMember(
  typed: Pick<Options, "name" | "peerUrls">,
  list: Cluster,
  own: Member | undefined,
): { readonly local: LocalMember | undefined; readonly members: Cluster } {
  const { origin } = list;
  const cluster = [...list.urlsByName];
  const named = (wanted: string | undefined) => cluster.find(([name]) => name === wanted);
  const at = (wanted: readonly string[] = []) => cluster.find(([, urls]) => urls.some((url) => wanted.includes(url)));
  const ofOwn = at(own?.peerUrls) ?? named(own?.name);
  // A learner must not become a second copy of the only voter.
  const only = cluster.length === 1 && (origin === "the flags" || !own?.isLearner) ? cluster[0] : undefined;
  const listed = named(typed.name) ?? at(typed.peerUrls?.split(",")) ?? ofOwn ?? only;
  const name = typed.name ?? listed?.[0];
  if (name === undefined) return { local: undefined, members: list };

  const urls = typed.peerUrls ?? listed?.[1].join() ?? DEFAULT_PEER_URL;
  return {
    local: {
      name: { value: name, origin: typed.name === undefined ? origin : "the flags" },
      peerUrls: { value: urls, origin: typed.peerUrls === undefined ? origin : "the flags" },
    },
    members: only && origin !== "the flags" ? clusterOf({ value: clusterText(name, urls.split(",")), origin }) : list,
  };
}
