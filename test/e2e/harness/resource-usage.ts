/** Measures the resources that a running server holds: memory, descriptors, handles, calls and watchers. */
import fs from "node:fs";
import type { Inspector } from "./inspector.ts";
import { pause } from "./load.ts";
import { httpGet, type Member, until } from "./processes.ts";

/** Returns the server's anonymous memory in megabytes; -1 if /proc does not provide it. */
export function anonymousMegabytes(member: Member): number {
  try {
    const status = fs.readFileSync(`/proc/${member.process.pid}/status`, "utf8");
    return Number(/^RssAnon:\s+(\d+) kB/m.exec(status)?.[1]) / 1024;
  } catch {
    return -1;
  }
}

/** Returns the sum over all label values. */
function total(metrics: string, name: string): number {
  const values = metrics.matchAll(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, "gm"));
  return [...values].reduce((sum, [, value]) => sum + Number(value), 0);
}

export async function metric(member: Member, name: string): Promise<number> {
  return total(await httpGet(`${member.clientUrl}/metrics`), name);
}

export interface ResourceUsage {
  /** Objects and buffers in use. */
  readonly megabytes: number;
  readonly descriptors: number;
  /** What the event loop waits for; available only with `--enable-pprof`. */
  readonly handles: number;
  readonly calls: number;
  readonly watchers: number;
}

export async function resourceUsageOf(member: Member, inspector: Inspector): Promise<ResourceUsage> {
  const metrics = await httpGet(`${member.clientUrl}/metrics`);
  const loop = await httpGet(`${member.clientUrl}/debug/pprof/goroutine?debug=1`);
  return {
    megabytes: Math.round(await inspector.liveMegabytes()),
    descriptors: total(metrics, "process_open_fds"),
    handles: Number(/total (\d+)/.exec(loop)?.[1] ?? 0),
    calls: total(metrics, "grpc_server_started_total") - total(metrics, "grpc_server_handled_total"),
    watchers: total(metrics, "etcd_debugging_mvcc_watcher_total"),
  };
}

/** Tolerances: caches fill, and connections, timers and calls of peers and honest clients vary. */
const SLACK: ResourceUsage = { megabytes: 150, descriptors: 8, handles: 10, calls: 3, watchers: 0 };

/** Longest interval between two checks. */
const CHECK_INTERVAL_MS = 1_000;

/** Waits until the server holds no more than `before` plus {@link SLACK}; throws an error that lists the excess. */
export async function waitForRelease(
  before: ResourceUsage,
  member: Member,
  inspector: Inspector,
  limitMs: number,
): Promise<ResourceUsage> {
  let now = before;
  let intervalMs = 10;
  const names = Object.keys(SLACK) as (keyof ResourceUsage)[];
  const exceeded = () => names.filter((name) => now[name] > before[name] + SLACK[name]);
  try {
    return await until(
      "the server has released its resources",
      async () => {
        now = await resourceUsageOf(member, inspector);
        if (exceeded().length === 0) return now;
        intervalMs = Math.min(2 * intervalMs, CHECK_INTERVAL_MS);
        await pause(intervalMs);
        return undefined;
      },
      limitMs,
    );
  } catch (error) {
    const text = exceeded().map((name) => `${now[name]} ${name} (${before[name]} before)`);
    throw new Error(`after ${limitMs / 1000} s without load the server still holds ${text.join(", ")}`, {
      cause: error,
    });
  }
}
