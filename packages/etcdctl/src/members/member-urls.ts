// Tells a member's own client URLs from those of a service that several members advertise, as in Bitnami's chart.
import { endpointKey } from "@etcd-ts/client/net";
import type { Member } from "@etcd-ts/client/wire";

/** Returns whether several members advertise the URL. Each call to it may then reach another one of them. */
export const isSharedUrl = (url: string, members: readonly Member[]): boolean =>
  members.filter(({ clientUrls }) => clientUrls.map(endpointKey).includes(endpointKey(url))).length > 1;

/** Returns whether every member that has started advertises this URL. */
export const isCommonUrl = (url: string, members: readonly Member[]): boolean =>
  members.every(({ clientUrls }) => clientUrls.length === 0 || clientUrls.map(endpointKey).includes(endpointKey(url)));

/** Returns the client URLs that only this member advertises, or all of them if it has no such URL. */
export function directUrls({ clientUrls }: Member, members: readonly Member[]): readonly string[] {
  const own = clientUrls.filter((url) => !isSharedUrl(url, members));
  return own.length > 0 ? own : clientUrls;
}

/** Returns the host name of a URL or of `host:port`, without the brackets of an IPv6 address. */
export const hostOf = (address: string): string =>
  URL.parse(address.includes("://") ? address : `http://${address}`)?.hostname.replace(/^\[|\]$/g, "") ?? address;

export const isLoopback = (url: string): boolean => /^(?:localhost$|127\.|::1$)/.test(hostOf(url));
