// Runs h2load (nghttp2's load generator) for rows that repeat a single request.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import readline from "node:readline";
import { framed } from "../generator/connection.mjs";
import { cpuOf, Latencies } from "../generator/measure.mjs";
import { paths, range } from "../generator/messages.mjs";
import { outputOf } from "./processes.mjs";

export const hasH2load = () => spawnSync("h2load", ["--version"]).status === 0;

/**
 * Measures single-key reads. h2load does not check gRPC statuses, so the caller must verify one request beforehand.
 */
export async function h2loadRange(kind, { port, connections, streams, seconds, serializable, scratch, pids }) {
  const body = path.join(scratch, "h2load-body");
  const log = path.join(scratch, "h2load-log");
  fs.rmSync(log, { force: true });
  fs.writeFileSync(body, framed(range({ key: "k/0000000007", serializable })));
  const serversBefore = cpuOf(pids);
  const childCpu = () => cpuOf(["self"], { ofChildren: true });
  const cpuBefore = childCpu();
  const stdout = await outputOf(kind, "h2load", [
    ...["-c", String(connections), "-m", String(streams), "-D", String(seconds), "--warm-up-time", "1"],
    ...["-d", body, "-H", "content-type: application/grpc", "-H", "te: trailers", "--log-file", log],
    `http://127.0.0.1:${port}${paths.range}`,
  ]);
  const count = Number(/requests: \d+ total, \d+ started, (\d+) done, \d+ succeeded/.exec(stdout)?.[1]);
  const perSecond = Number(/finished in [\d.]+s, ([\d.]+) req\/s/.exec(stdout)?.[1]);
  const generatorCpuMs = childCpu() - cpuBefore;
  // Each line has start time, HTTP status and microseconds.
  const latencies = new Latencies();
  for await (const line of readline.createInterface(fs.createReadStream(log, "latin1"))) {
    const tab = line.lastIndexOf("\t");
    if (tab > 0) latencies.add(Number(line.slice(tab + 1)) / 1000);
  }
  fs.rmSync(log);
  // The CPU time includes the warm-up.
  const ratio = seconds / (seconds + 1);
  return {
    count,
    perSecond,
    latencyMs: latencies.summary(),
    tookMs: seconds * 1000,
    generatorCpuMs: generatorCpuMs * ratio,
    serverCpuMs: (cpuOf(pids) - serversBefore) * ratio,
  };
}
