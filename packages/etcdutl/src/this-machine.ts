// Finds out whether a peer URL leads to this machine.
import { lookup } from "node:dns/promises";
import os from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { ownAddresses } from "@etcd-ts/formats/host";

const LOCAL_HOST = /^(?:localhost|127\.[\d.]+|0\.0\.0\.0|::1?)$/;
const LOOKUP_TIMEOUT_MS = 2000;

/** Returns nothing for a name that does not resolve in time, as is usual during an outage. */
async function addressesOf(host: string): Promise<string[]> {
  const timeout = delay(LOOKUP_TIMEOUT_MS, [], { ref: false });
  const found = await Promise.race([lookup(host, { all: true }).catch(() => []), timeout]);
  return found.map(({ address }) => address);
}

/** Returns undefined for a name that does not resolve, such as that of a stopped container or pod. */
export async function isOfThisMachine(peerUrl: string): Promise<boolean | undefined> {
  const host = URL.canParse(peerUrl) ? new URL(peerUrl).hostname.replace(/^\[|\]$/g, "") : "";
  if (host === "" || LOCAL_HOST.test(host) || host === os.hostname().toLowerCase()) return true;
  const addresses = await addressesOf(host);
  if (addresses.length === 0) return undefined;
  const own = ownAddresses().map(({ address }) => address);
  return addresses.some((address) => LOCAL_HOST.test(address) || own.includes(address));
}
