// Tells whether URLs lead to this host.
import dgram from "node:dgram";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { hostOf } from "../members/member-urls.ts";

/** Only the kernel knows all local addresses, and it binds a socket to no other. */
async function isLocal({ address, family }: { readonly address: string; readonly family: number }): Promise<boolean> {
  await using socket = dgram.createSocket(family === 6 ? "udp6" : "udp4");
  return await once(socket.bind(0, address), "listening").then(
    () => true,
    () => false,
  );
}

/** Returns for each URL whether its host name resolves to an address of this host. */
export const areOwnUrls = ({ urls }: { readonly urls: readonly string[] }): Promise<boolean[]> =>
  Promise.all(
    urls.map(async (url) => {
      const addresses = await lookup(hostOf(url), { all: true }).catch(() => []);
      return (await Promise.all(addresses.map(isLocal))).includes(true);
    }),
  );
