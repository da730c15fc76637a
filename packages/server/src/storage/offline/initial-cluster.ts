/** Computes the members and IDs of a restored cluster from `--initial-cluster`. */
import { machineNames } from "@etcd-ts/client/net";
import { quoteList } from "../../lib/go-format.ts";
import { initialClusterProblem } from "../../lib/initial-cluster.ts";
import { joinHostPort, parseEtcdUrl, splitHostPort } from "../../lib/net/listen-url.ts";
import { compareIds, computeClusterId, computeMemberId, type Member } from "../schema/index.ts";
import { OfflineError, RestoreRefusal } from "../convert/errors.ts";

export interface InitialCluster {
  readonly clusterId: bigint;
  /** Sorted by ID. */
  readonly members: readonly Member[];
  readonly localId: bigint;
}

const quote = (text: string): string => JSON.stringify(text);

function parseUrls(texts: readonly string[]): string[] {
  try {
    return texts.map((text) => parseEtcdUrl(text).text).sort();
  } catch (error) {
    throw new OfflineError((error as Error).message, { cause: error });
  }
}

/** Parses `a=http://1.2.3.4:2380,b=...`; a name may occur several times. Unlike the server, keeps blanks in names. */
export function parseInitialCluster(text: string): Map<string, string[]> {
  const given = new Map<string, string[]>();
  for (const part of text.split(",")) {
    if (part === "") continue;
    const [name = "", url = ""] = part.split(/=(.*)/s);
    given.set(name, [...(given.get(name) ?? []), url]);
  }
  return new Map([...given].map(([name, urls]) => [name, parseUrls(urls)]));
}

export interface ClusterOptions {
  readonly name: string;
  readonly initialCluster: string;
  readonly initialClusterToken: string;
  /** Comma-separated. */
  readonly initialAdvertisePeerUrls: string;
}

export async function resolveInitialCluster(options: ClusterOptions): Promise<InitialCluster> {
  const { name } = options;
  const advertised = parseUrls(options.initialAdvertisePeerUrls.split(","));
  const cluster = parseInitialCluster(options.initialCluster);
  const problem = await initialClusterProblem(cluster, { name, advertised }, differenceOf);
  if (problem !== undefined) {
    const listed = cluster.get(name);
    if (listed?.every((url) => advertised.includes(url))) throw new OfflineError(problem);
    throw new RestoreRefusal(listed ? "otherPeerUrls" : "unknownName", problem);
  }
  const members = [...cluster].map(([member, peerUrls]): Member => {
    const id = computeMemberId(peerUrls, { token: options.initialClusterToken });
    return { id, name: member, peerUrls, clientUrls: [], isLearner: false };
  });
  members.sort((a, b) => compareIds(a.id, b.id));
  const local = members.find((member) => member.name === name) as Member;
  return { clusterId: computeClusterId(members.map(({ id }) => id)), members, localId: local.id };
}

/**
 * Returns undefined if the URLs are equal as text or after resolving their host names, otherwise the difference. Unlike
 * the server, does not wait for an unknown host name to become resolvable.
 */
async function differenceOf(a: readonly string[], b: readonly string[]): Promise<string | undefined> {
  if (a.length !== b.length) return `len(${quoteList(a)}) != len(${quoteList(b)})`;
  if (a.every((url, i) => url === b[i])) return undefined;
  const resolvedA = await Promise.all(a.map(resolved));
  const resolvedB = await Promise.all(b.map(resolved));
  for (const [i, url] of a.entries()) {
    if (resolvedA[i] !== resolvedB[i]) return `resolved urls: ${quote(url)} != ${quote(b[i] as string)}`;
  }
  return undefined;
}

async function resolved(text: string): Promise<string> {
  const { scheme, host } = parseEtcdUrl(text);
  const parts = splitHostPort(host);
  if (!parts || parts.host === "") return text;
  try {
    const address = await machineNames.comparableAddressOf(parts.host);
    return `${scheme}://${joinHostPort(address, parts.port)}`;
  } catch {
    return text;
  }
}
