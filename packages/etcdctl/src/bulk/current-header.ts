import { KV, ResponseHeader } from "@etcd-ts/client/wire";
import type { CommandContext, Connected } from "../context.ts";

/** Returns the current revision and the cluster's ID. @param key any key that the user may read */
export async function currentHeader(
  { flags }: CommandContext,
  { client }: Connected,
  key: Uint8Array,
): Promise<ResponseHeader> {
  // This is a command's first request. Nothing is lost yet, so it does not wait as long as the later ones.
  const timeoutMs = flags.milliseconds("command-timeout");
  const { header } = await client.call(KV.methods.range, { key, keysOnly: true }, { timeoutMs });
  return header ?? ResponseHeader.create({});
}
