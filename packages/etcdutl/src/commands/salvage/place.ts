// Finds out whether a salvaged directory is the one on which etcd runs. People salvage copies, and the disks of other
// machines. A restore into such a path succeeds, and etcd then starts without it.
import { lookup } from "node:dns/promises";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Salvaged } from "@etcd-ts/server/salvage";

/**
 * - `usual`: a path at which etcd's installers put the data directory
 * - `here`: another path on the member's own machine
 * - `copy`: a copy on the member's own machine
 * - `elsewhere`: nothing shows that this is the member's machine
 */
export type Place = "usual" | "here" | "copy" | "elsewhere";

const USUAL_DATA_DIR = /^\/var\/lib\/(?:etcd(?:\/default(?:\.etcd)?)?|rancher\/(?:k3s|rke2)\/server\/db\/etcd)$/;
const LOCAL_HOST = /^(?:localhost|127\.[\d.]+|0\.0\.0\.0|::1?)$/;
const LOOKUP_TIMEOUT_MS = 2000;

/** Returns nothing for a name that does not resolve in time, as is usual during an outage. */
async function addressesOf(host: string): Promise<string[]> {
  const timeout = delay(LOOKUP_TIMEOUT_MS, [], { ref: false });
  const found = await Promise.race([lookup(host, { all: true }).catch(() => []), timeout]);
  return found.map(({ address }) => address);
}

function ownAddresses(): string[] {
  try {
    return Object.values(os.networkInterfaces()).flatMap((each = []) => each.map(({ address }) => address));
  } catch {
    // A sandbox may forbid the call.
    return [];
  }
}

async function isOfThisMachine(peerUrl: string): Promise<boolean> {
  const host = URL.canParse(peerUrl) ? new URL(peerUrl).hostname.replace(/^\[|\]$/g, "") : "";
  if (host === "" || LOCAL_HOST.test(host) || host === os.hostname().toLowerCase()) return true;
  const own = ownAddresses();
  return (await addressesOf(host)).some((address) => LOCAL_HOST.test(address) || own.includes(address));
}

/** `cp -a`, rsync and tar keep the time of the last write, so each file of their copy was created after that time. */
function isCopy({ database, walDir }: NonNullable<Salvaged["files"]>): boolean {
  try {
    const segments = fs.existsSync(walDir) ? fs.readdirSync(walDir).filter((name) => name.endsWith(".wal")) : [];
    const files = [database, ...segments.map((name) => path.join(walDir, name))];
    const stats = files.flatMap((file) => fs.statSync(file, { throwIfNoEntry: false }) ?? []);
    return stats.length > 0 && stats.every(({ birthtimeMs, mtimeMs }) => birthtimeMs > mtimeMs);
  } catch {
    return false;
  }
}

export async function placeOf({ files, member, members }: Salvaged): Promise<Place> {
  if (!files) return "elsewhere";
  if (files.dataDir !== undefined && USUAL_DATA_DIR.test(path.resolve(files.dataDir))) return "usual";

  const urls = (member ? [member] : members).flatMap(({ peerUrls }) => peerUrls);
  const isHere = urls.length === 0 || (await Promise.all(urls.map(isOfThisMachine))).includes(true);
  if (!isHere) return "elsewhere";
  return isCopy(files) ? "copy" : "here";
}
