/** Checks `--initial-cluster` against the name and URLs of a member, with etcd's error texts. */

type Urls = readonly string[];

export interface LocalMember {
  readonly name: string;
  /** Undefined: not checked. */
  readonly advertised: Urls | undefined;
}

/**
 * Returns an error text if the cluster does not list the member with its advertised URLs, or lists a URL twice.
 * @param describeDifference returns undefined if two lists of URLs are equivalent
 */
export async function initialClusterProblem(
  cluster: ReadonlyMap<string, Urls>,
  { name, advertised }: LocalMember,
  describeDifference: (advertised: Urls, listed: Urls) => Promise<string | undefined>,
): Promise<string | undefined> {
  const listed = cluster.get(name);
  if (!listed) return `couldn't find local name ${JSON.stringify(name)} in the initial cluster configuration`;
  if (advertised) {
    const difference = await describeDifference(advertised, listed);
    if (difference !== undefined) return mismatchText(name, advertised.toSorted(), listed, difference);
  }
  const all = [...cluster.values()].flat();
  return new Set(all).size === all.length ? undefined : `initial cluster ${clusterText(...cluster)} has duplicate url`;
}

function mismatchText(name: string, advertised: Urls, listed: Urls, difference: string): string {
  const unadvertised = listed.filter((url) => !advertised.includes(url));
  if (unadvertised.length > 0) {
    return (
      `--initial-cluster has ${clusterText([name, unadvertised])} but missing from ` +
      `--initial-advertise-peer-urls=${advertised.join(",")} (${difference})`
    );
  }
  const own = clusterText([name, advertised]);
  const unlisted = advertised.filter((url) => !listed.includes(url));
  return unlisted.length > 0
    ? `--initial-advertise-peer-urls has ${unlisted.join(",")} but missing from --initial-cluster=${own}`
    : `failed to resolve ${advertised.join(",")} to match --initial-cluster=${own} (${difference})`;
}

const clusterText = (...members: (readonly [name: string, urls: Urls])[]): string =>
  members
    .flatMap(([name, urls]) => urls.map((url) => `${name}=${url}`))
    .sort()
    .join(",");
