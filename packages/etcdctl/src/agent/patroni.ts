// Searches a running cluster for the members of Patroni. It reads no other values, because those may be secrets.
import { keyAndEnd, scanPages } from "@etcd-ts/client/internal";
import { KV } from "@etcd-ts/client/wire";
import { toBytes } from "@etcd-ts/cli";
import type { CommandContext } from "../context.ts";
import { type PatroniMember, parseMember, parseMemberKey } from "../hosts/patroni.ts";
import { refusesLogin } from "./view.ts";

/** Each waits for a round trip, and an application may have thousands of keys of the same form. */
const READS_AT_ONCE = 100;

export interface PatroniSearch {
  readonly endpoint: string;
  /** For each request, if that is more than --command-timeout. */
  readonly timeoutMs: number;
}

const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

async function search(request: PatroniSearch, context: CommandContext): Promise<PatroniMember[]> {
  await using connected = await context.connect({ endpoints: [request.endpoint], cluster: "any", isProbe: true });
  const timeoutMs = Math.max(request.timeoutMs, connected.timeoutMs);
  const read = async (range: { readonly key: Uint8Array; readonly revision?: number }) => {
    const response = await connected.client.call(KV.methods.range, { ...range, serializable: true }, { timeoutMs });
    return { ...response, revision: range.revision || (response.header?.revision ?? 0) };
  };

  const members: PatroniMember[] = [];
  const all = keyAndEnd(toBytes("/"), { prefix: true });
  for await (const page of scanPages({ read }, all, { revision: 0, keysOnly: true })) {
    const keys = page.kvs.map(({ key }) => key).filter((key) => parseMemberKey(textOf(key)));
    while (keys.length > 0) {
      const responses = await Promise.all(keys.splice(0, READS_AT_ONCE).map((key) => read({ key })));
      for (const { key, value, lease } of responses.flatMap(({ kvs }) => kvs)) {
        const member = parseMember({ key: textOf(key), value: textOf(value) });
        if (member) members.push({ ...member, hasLease: lease !== 0n });
      }
    }
  }
  return members;
}

/** Returns null if the user may not read the keys, or has the snapshot's password and not the cluster's. */
export const patroniMembers = (request: PatroniSearch, context: CommandContext): Promise<PatroniMember[] | null> =>
  search(request, context).catch((error: unknown) => (refusesLogin(error) ? null : Promise.reject(error)));
