import { KV, type RangeResponse, ResponseHeader } from "@etcd-ts/client/wire";
import type { CommandContext, Connected } from "../context.ts";

/** Reads a key without its value, as a command's first request. Nothing is lost yet, so it waits less than later ones. */
export function firstRead({ flags }: CommandContext, { client }: Connected, key: Uint8Array): Promise<RangeResponse> {
  return client.call(KV.methods.range, { key, keysOnly: true }, { timeoutMs: flags.milliseconds("command-timeout") });
}

/** Returns the current revision and the cluster's ID. @param key any key that the user may read */
export async function currentHeader(
  context: CommandContext,
  connected: Connected,
  key: Uint8Array,
): Promise<ResponseHeader> {
  return (await firstRead(context, connected, key)).header ?? ResponseHeader.create({});
}
