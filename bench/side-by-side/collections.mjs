// Counts the full garbage collections of members that run on Node.
// @ts-check
import fs from "node:fs";
import path from "node:path";

/** @typedef {import("./servers.mjs").Cluster} Cluster */
/** @typedef {{ fromMs: number, toMs: number }} Period Both are values of `Date.now()`. */

const PROBE = path.join(import.meta.dirname, "collections-probe.cjs");

/**
 * Must be called before the cluster starts. The returned function gives each member's count, or none for etcd.
 * @type {(cluster: Cluster) => (period: Period) => number[]}
 */
export function recordCollections(cluster) {
  const prefix = path.join(cluster.dir, "collections");
  const options = `${process.env["NODE_OPTIONS"] ?? ""} --require ${JSON.stringify(PROBE)}`;
  cluster.env = { ...process.env, BENCH_COLLECTIONS: prefix, NODE_OPTIONS: options };

  return ({ fromMs, toMs }) =>
    cluster.pids
      .map((pid) => `${prefix}-${pid}`)
      .filter((file) => fs.existsSync(file))
      .map((file) => fs.readFileSync(file, "utf8").split("\n").map(Number))
      .map((times) => times.filter((ms) => ms >= fromMs && ms <= toMs).length);
}
