import os from "node:os";

/** Returns the addresses of this machine's interfaces; none where they cannot be read, as in a unit without AF_NETLINK. */
export function ownAddresses(): os.NetworkInterfaceInfo[] {
  try {
    return Object.values(os.networkInterfaces()).flatMap((each) => each ?? []);
  } catch {
    return [];
  }
}
