// Recognises a cluster under another spelling of its address: an alias, another address of this machine, another member.
import { lookup } from "node:dns/promises";
import { setTimeout as delay } from "node:timers/promises";
import { canonicalIp, endpointKey, parseEndpoint } from "@etcd-ts/client/net";
import { Cluster } from "@etcd-ts/client/wire";
import { ownAddresses } from "@etcd-ts/formats/host";
import type { CallClient } from "../context.ts";

/** After this time, a name is compared only as text, and a cluster only by the given address. */
const ANSWER_WAIT_MS = 2_000;
const THIS_MACHINE = "this machine";

/** Returns the addresses of a host, with one word for all that reach this machine. */
async function addressesOf(host: string): Promise<readonly string[]> {
  const found = await Promise.race([
    lookup(host, { all: true }).catch(() => []),
    delay(ANSWER_WAIT_MS, [], { ref: false }),
  ]);
  // Members on one machine may differ only in their address in 127.0.0.0/8.
  const own = ownAddresses().map(({ address }) => address);
  const local = ["0.0.0.0", "::", "::1", "127.0.0.1", ...own].map(canonicalIp);
  const ips = found.map(({ address }) => canonicalIp(address.replace(/^::ffff:(?=\d+\.)/i, "")) ?? address);
  return ips.map((ip) => (local.includes(ip) ? THIS_MACHINE : ip));
}

/** Returns whether two endpoints reach the same socket. Looks up names only if the ports are equal. */
export async function isSameAddress(a: string, b: string): Promise<boolean> {
  if (endpointKey(a) === endpointKey(b)) return true;
  const [first, second] = [parseEndpoint(a, false), parseEndpoint(b, false)];
  if (first.port !== second.port || first.path !== undefined || second.path !== undefined) return false;
  const [these, those] = await Promise.all([addressesOf(first.host), addressesOf(second.host)]);
  return these.some((address) => those.includes(address));
}

/** Returns the client's endpoints, and the client URLs of all members if the cluster tells them. */
export async function clusterAddresses(client: CallClient): Promise<readonly string[]> {
  const options = { timeoutMs: ANSWER_WAIT_MS };
  const list = await client.call(Cluster.methods.memberList, { linearizable: false }, options).catch(() => undefined);
  // A URL with localhost means the member's machine. Behind a tunnel, that is not this one.
  const isLoopback = (url: string): boolean =>
    /^(localhost|127\..*|::1?|0\.0\.0\.0)$/.test(parseEndpoint(url, false).host);
  const urls = list?.members.flatMap(({ clientUrls }) => clientUrls) ?? [];
  const matches = await Promise.all(
    urls.filter(isLoopback).flatMap((url) => client.endpoints.map((endpoint) => isSameAddress(url, endpoint))),
  );
  return [...client.endpoints, ...urls.filter((url) => matches.includes(true) || !isLoopback(url))];
}
