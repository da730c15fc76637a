// Chooses the members of a restored cluster: from the flags, else from the old data, else from the snapshot.
import { badArgs, terminalText } from "@etcd-ts/cli";
import { identifyDatabase, type Member, parseInitialCluster } from "@etcd-ts/server/storage";
import { membersOfSnapshot } from "@etcd-ts/server/tools";
import type { CommandContext } from "../../context.ts";
import { hex } from "../../print.ts";

export type Origin = "the flags" | "the old data" | "the snapshot";

export interface NewMembers {
  /** The value for --initial-cluster. */
  readonly initialCluster: string;
  readonly origin: Origin;
}

/** Returns the name, or the ID if the name is unknown or not unique. A member publishes its own name at each start. */
export const nameIn = (members: readonly Member[], { id, name }: Member): string =>
  /^[^,=]+$/.test(name) && !members.some((other) => other.id !== id && other.name === name) ? name : hex(id);

export const clusterText = (name: string, peerUrls: readonly string[]): string =>
  peerUrls.map((url) => `${name}=${url}`).join();

/** Returns the voters in the form of --initial-cluster. */
export const votersText = (members: readonly Member[]): string =>
  members
    .filter(({ isLearner }) => !isLearner)
    .map((member) => clusterText(nameIn(members, member), member.peerUrls))
    .sort()
    .join();

const urlsOf = (cluster: string): string =>
  cluster
    .split(",")
    .map((part) => part.replace(/^.*?=/, ""))
    .filter(Boolean)
    .sort()
    .join();

/**
 * Warns if the next source in that order has other peer URLs, and of members that need the operator's attention.
 * @param file the snapshot; undefined if it is not on this machine
 * @param old the members in the data that is replaced
 */
export function chooseMembers(
  { flags, io }: CommandContext,
  file: string | undefined,
  old: readonly Member[] = [],
): NewMembers & { readonly warn: () => void } {
  const stored = (origin: Origin, members: readonly Member[]) =>
    votersText(members) === "" ? [] : [{ origin, members, initialCluster: votersText(members) }];
  const typed = { origin: "the flags", members: [], initialCluster: flags.string("initial-cluster") } as const;
  const [chosen, next] = [
    ...(flags.changed("initial-cluster") ? [typed] : []),
    ...stored("the old data", old),
    ...stored("the snapshot", file === undefined ? [] : membersOfSnapshot(file)),
  ];
  if (!chosen) {
    // A file that is no whole snapshot has a more exact error.
    if (file !== undefined) identifyDatabase(file, { acceptsDamagedHash: flags.bool("skip-hash-check") });
    const flag = flags.bool("all") ? "--all" : "--replace";
    throw badArgs(`${flag} requires --initial-cluster NAME=URL,..., because no members can be read from the snapshot`);
  }
  const { origin, initialCluster, members } = chosen;
  const warn = (): void => {
    if (next && urlsOf(next.initialCluster) !== urlsOf(initialCluster)) {
      io.err.write(
        `Warning: the peer URLs differ from those in ${next.origin}. Members reach each other only at the restored URLs.\n` +
          `  restored, from ${origin}: ${terminalText(initialCluster)}\n  in ${next.origin}: ${terminalText(next.initialCluster)}\n`,
      );
    }
    for (const member of members) {
      const title = terminalText(`${nameIn(members, member)} at ${member.peerUrls.join()}`);
      if (member.isLearner) {
        io.err.write(
          `Warning: the learner ${title} is left out. Stop it, and later add it again with an empty data directory.\n`,
        );
      } else if (member.name === "" && members.length > 1) {
        io.err.write(
          `Warning: ${origin} has no name for the member ${title}. If it has never run, leave it out with --initial-cluster.\n`,
        );
      }
    }
  };
  return { origin, initialCluster, warn };
}

export interface LocalMember {
  readonly name: string;
  /** Comma-separated. */
  readonly initialAdvertisePeerUrls: string;
  readonly initialCluster: string;
  readonly origins: Readonly<Record<"name" | "peerURLs" | "members", Origin>>;
}

/**
 * Returns the member of this machine; undefined if nothing tells which one that is.
 * @param own the member of the old data
 */
export function chooseLocalMember(
  { flags }: CommandContext,
  { initialCluster, origin }: NewMembers,
  own: Member | undefined,
): LocalMember | undefined {
  const typed = (flag: string): string | undefined => (flags.changed(flag) ? flags.string(flag) : undefined);
  const [typedName, typedUrls] = [typed("name"), typed("initial-advertise-peer-urls")];
  const cluster = [...parseInitialCluster(initialCluster)];
  const named = (wanted: string | undefined) => cluster.find(([name]) => name === wanted);
  const at = (wanted: readonly string[] = []) => cluster.find(([, urls]) => urls.some((url) => wanted.includes(url)));
  const ofOwn = at(own?.peerUrls) ?? named(own?.name);
  // A learner must not become a second copy of the only voter.
  const only = cluster.length === 1 && (origin === "the flags" || !own?.isLearner) ? cluster[0] : undefined;
  const listed = named(typedName) ?? at(typedUrls?.split(",")) ?? ofOwn ?? only;
  const name = typedName ?? listed?.[0];
  if (name === undefined) return undefined;
  const urls = typedUrls ?? listed?.[1].join() ?? flags.string("initial-advertise-peer-urls");
  return {
    name,
    initialAdvertisePeerUrls: urls,
    initialCluster: only && origin !== "the flags" ? clusterText(name, urls.split(",")) : initialCluster,
    origins: {
      name: typedName === undefined ? origin : "the flags",
      peerURLs: typedUrls === undefined ? origin : "the flags",
      members: origin,
    },
  };
}
