// Slows down commands that read many keys, so that other clients hardly notice them.
import os from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import type { Client } from "@etcd-ts/client";
import type { RangeResponse } from "@etcd-ts/client/wire";
import type { CallClient } from "../context.ts";

/** What a page costs etcd at most. The rest of its duration is the network or a queue, which a pause does not relieve. */
const PAGE_COST_MS = { request: 0.2, key: 0.005, byte: 1e-5 };

function pageCostMs({ kvs = [] }: Partial<RangeResponse>): number {
  const { request, key, byte } = PAGE_COST_MS;
  return kvs.reduce((sum, each) => sum + key + byte * (each.key.length + each.value.length), request);
}

/**
 * Returns a client for many pages in a row. While other clients write, it leaves the member as much time as the page
 * before has taken it. Lowers the priority of this process, which may share the member's host.
 */
export function throttled(client: CallClient, now: () => number, pause = (ms: number) => delay(ms)): CallClient {
  const { PRIORITY_BELOW_NORMAL } = os.constants.priority;
  let revision = 0;
  let pauseMs = 0;
  const call: Client["call"] = async (method, request, options) => {
    if (pauseMs > 0) await pause(pauseMs);
    const start = now();
    const response = await client.call(method, request, options);
    // Only after an answer: the first call also loads gRPC and connects, within the same timeout.
    if (os.getPriority() < PRIORITY_BELOW_NORMAL) os.setPriority(PRIORITY_BELOW_NORMAL);
    const { header } = response as Partial<RangeResponse>;
    pauseMs = header?.revision === revision ? 0 : Math.min(now() - start, pageCostMs(response as object));
    revision = header?.revision ?? 0;
    return response;
  };
  return { call, endpoints: client.endpoints, [Symbol.asyncDispose]: () => client[Symbol.asyncDispose]() };
}
