// Slows down commands that read or change many keys, so that other clients hardly notice them.
import os from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import type { Client } from "@etcd-ts/client";
import type { CallClient } from "./context.ts";

/**
 * If the revision has changed since the previous call, by any client's write including our own, the next call waits
 * this many times the last call's duration.
 */
const REST_FACTOR = 19;
const REST_MS_MAX = 3_000;

/** Returns a client for many calls in a row. Lowers the priority of this process, which may share the member's host. */
export function resting(client: CallClient, now: () => number, rest = (ms: number) => delay(ms)): CallClient {
  const { PRIORITY_BELOW_NORMAL } = os.constants.priority;
  if (os.getPriority() < PRIORITY_BELOW_NORMAL) os.setPriority(PRIORITY_BELOW_NORMAL);
  let revision: number | undefined;
  let restMs = 0;
  const call: Client["call"] = async (method, request, options) => {
    if (restMs > 0) await rest(restMs);
    const start = now();
    const response = await client.call(method, request, options);
    const latest = (response as { header?: { revision: number } }).header?.revision;
    restMs = latest === revision ? 0 : Math.min(REST_MS_MAX, REST_FACTOR * (now() - start));
    revision = latest;
    return response;
  };
  return { call, endpoints: client.endpoints, [Symbol.asyncDispose]: () => client[Symbol.asyncDispose]() };
}
