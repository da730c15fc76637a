/**
 * Compares two lists of peer URLs, where one may use host names and the other IP addresses. Lists that differ as text
 * are compared again after resolving the hosts. Failed lookups are retried for up to 30 s (as in etcd), because DNS may
 * not know a new name yet.
 */
import { machineNames } from "@etcd-ts/client/net";
import { dialErrorText } from "../../lib/go-errors.ts";
import { quoteList } from "../../lib/go-format.ts";
import { isUnixScheme, joinHostPort, parseEtcdUrl, splitHostPort } from "../../lib/net/listen-url.ts";
import type { Environment } from "../environment.ts";

/** Returns the IP address of a host name. */
export type ResolveHost = (host: string) => Promise<string>;

/** Resolves with the machine's names, IPv4 first. All spellings of an address give the same text. */
export const resolveHost: ResolveHost = (host) => machineNames.comparableAddressOf(host);

const RESOLVE_BUDGET_MS = 30_000;
const RETRY_INTERVAL_MS = 1000;

export interface PeerUrlDeps extends Pick<Environment, "clock" | "logger"> {
  readonly resolveHost: ResolveHost;
}

/** Returns undefined if the lists are equivalent; otherwise the difference, in etcd's format. */
export async function describeDifference(
  a: readonly string[],
  b: readonly string[],
  deps: PeerUrlDeps,
): Promise<string | undefined> {
  if (a.length !== b.length) return `len(${quoteList(a)}) != len(${quoteList(b)})`;
  const [left, right] = [a.toSorted(), b.toSorted()];
  if (left.every((url, i) => url === right[i])) return undefined;
  const deadlineMs = deps.clock.monotonicMs() + RESOLVE_BUDGET_MS;
  let resolved: readonly [string[], string[]];
  try {
    const all = (urls: readonly string[]) => Promise.all(urls.map((url) => resolveUrl(url, deadlineMs, deps)));
    const [x, y] = await Promise.all([all(left), all(right)]);
    resolved = [x.sort(), y.sort()];
  } catch (error) {
    return dialErrorText(error);
  }
  for (const [i, url] of resolved[0].entries()) {
    if (url !== resolved[1][i]) return `resolved urls: ${JSON.stringify(url)} != ${JSON.stringify(resolved[1][i])}`;
  }
  return undefined;
}

/** Replaces the host with its IP address. Keeps `localhost`, whose address does not matter to other members. */
async function resolveUrl(url: string, deadlineMs: number, deps: PeerUrlDeps): Promise<string> {
  const { scheme, host } = parseEtcdUrl(url);
  const parts = splitHostPort(host);
  if (isUnixScheme(scheme) || !parts || parts.host === "localhost") return url;
  for (;;) {
    try {
      const address = await deps.resolveHost(parts.host);
      const hostPort = joinHostPort(address, parts.port);
      deps.logger.info("resolved URL Host", { url, host, "resolved-addr": hostPort });
      return `${scheme}://${hostPort}`;
    } catch (error) {
      const fields = { url, host, "retry-interval": "1s", error: dialErrorText(error) };
      if (deps.clock.monotonicMs() + RETRY_INTERVAL_MS > deadlineMs) {
        deps.logger.warn("failed to resolve URL Host; returning", fields);
        throw error;
      }
      deps.logger.warn("failed to resolve URL Host", fields);
      await deps.clock.sleep(RETRY_INTERVAL_MS);
    }
  }
}
