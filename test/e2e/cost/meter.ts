/** Counts what a job costs: with the member's own metrics, and with the kernel's count of written bytes. Linux only. */
import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";
import { cleanEnvironment, httpRequest, type Member, until } from "../harness/processes.ts";

export interface Cost {
  readonly requests: number;
  /** What the member has sent. */
  readonly megabytes: number;
  readonly snapshots: number;
  /** What the job has written to files, temporary or not. */
  readonly diskMegabytes: number;
}

/** Waits until the member has ended all calls, because a client may leave before that. */
function countersOf(member: Member): Promise<readonly [requests: number, bytes: number, snapshots: number]> {
  return until("the member has no open call", async () => {
    const { text } = await httpRequest(`${member.clientUrl}/metrics`, { timeout: 30_000 });
    const total = (start: string): number =>
      text
        .split("\n")
        .filter((line) => line.startsWith(start))
        .reduce((sum, line) => sum + Number(line.slice(line.lastIndexOf(" "))), 0);
    const requests = total("grpc_server_started_total");
    const snapshots = total('grpc_server_started_total{grpc_method="Snapshot"');
    const bytes = total("etcd_network_client_grpc_sent_bytes_total");
    return requests === total("grpc_server_handled_total") && ([requests, bytes, snapshots] as const);
  });
}

/** @param job resolves with the bytes that it has written to files */
export async function costOf(member: Member, job: () => Promise<number>): Promise<Cost> {
  const before = await countersOf(member);
  const diskBytes = await job();
  const [requests = 0, bytes = 0, snapshots = 0] = (await countersOf(member)).map((count, i) => count - before[i]!);
  return { requests, megabytes: bytes / 1e6, snapshots, diskMegabytes: diskBytes / 1e6 };
}

/** Runs an etcdctl, and returns the bytes that it and its children have written to files or, with `rchar`, have read. */
export async function runCounted(
  args: readonly string[],
  { bin, cwd, env, code = 0 }: { bin: string; cwd: string; env: Record<string, string>; code?: number | undefined },
  counter: "write_bytes" | "rchar" = "write_bytes",
): Promise<number> {
  // A process inherits the counts of each child that it has waited for.
  const script = '"$@" >/dev/null; echo "code: $?"; cat /proc/$$/io';
  const words = ["-c", script, "sh", path.join(bin, "etcdctl"), ...args];
  const { stdout, stderr } = await promisify(execFile)("sh", words, { cwd, env: cleanEnvironment(env) });
  if (!stdout.startsWith(`code: ${code}\n`)) throw new Error(`etcdctl ${args.join(" ")}: ${stdout}${stderr}`);
  return Number(new RegExp(`^${counter}: (\\d+)`, "m").exec(stdout)?.[1]);
}
