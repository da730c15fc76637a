// Finds new peer URLs that lead to another member under a different name. etcd compares only the texts of the URLs, so it
// adds such a member, which can then never start.
import { isIP } from "node:net";
import { ERROR, ExitError, quote } from "@etcd-ts/cli";
import { machineNames } from "@etcd-ts/client/net";
import type { Member } from "@etcd-ts/client/wire";
import { joinHostPort, parseEtcdUrl, splitHostPort } from "@etcd-ts/formats/go/url";
import { titleOf } from "../maintenance/survey.ts";
import type { Replacement } from "./replacement.ts";

/** A connection to the unspecified address reaches the local machine. */
const LOOPBACK_OF: Readonly<Record<string, string>> = { "0.0.0.0": "127.0.0.1", "::": "::1" };

/** Returns undefined for a Unix socket, and for a URL that etcd could not listen at. */
function hostPortOf(url: string): { readonly host: string; readonly port: number } | undefined {
  try {
    const { scheme, host } = parseEtcdUrl(url);
    const parts = scheme.startsWith("http") ? splitHostPort(host) : undefined;
    return parts && { host: parts.host, port: Number(parts.port) };
  } catch {
    return undefined;
  }
}

/** Returns each `IP:port` of those URLs that have this port. A name that this machine cannot resolve stands for itself. */
async function addressesOf(urls: readonly string[], port: number): Promise<readonly string[]> {
  const hosts = urls.map(hostPortOf).flatMap((each) => (each?.port === port ? each.host.toLowerCase() : []));
  const found = await Promise.all(hosts.map((host) => machineNames.addressesOf(host).catch(() => [host])));
  const ips = await Promise.all(found.flat().map((ip) => (isIP(ip) ? machineNames.comparableAddressOf(ip) : ip)));
  return ips.map((ip) => joinHostPort(LOOPBACK_OF[ip] ?? ip, port));
}

/** @throws ExitError if a new peer URL has the address of another member's peer URL or client URL */
export async function checkPeerAddresses(members: readonly Member[], { old, urls }: Replacement): Promise<void> {
  const hasStarted = ({ name }: Member): boolean => name !== "";
  for (const url of urls.split(",")) {
    const port = hostPortOf(url)?.port;
    if (port === undefined || (old && hasStarted(old) && old.peerUrls.includes(url))) continue;
    const [wanted, taken] = await Promise.all([
      addressesOf([url], port),
      Promise.all(members.map(({ peerUrls, clientUrls }) => addressesOf([...peerUrls, ...clientUrls], port))),
    ]);
    for (const address of wanted) {
      const users = members.filter((_, i) => taken[i]?.includes(address));
      const other = users.find(({ id }) => id !== old?.id);
      // Members that already share an address are behind a proxy that tells them apart by name.
      if (!other || users.filter(hasStarted).length > 1) continue;
      const text = `the peer URL ${quote(url)} leads to ${address}, which is an address of ${titleOf(other)}`;
      throw new ExitError(ERROR, `${text}: set other --peer-urls`);
    }
  }
}
