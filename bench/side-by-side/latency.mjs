// Rows for the time of single calls to three members with TLS: under everyday load, and beside slow disks.
// @ts-check
import fs from "node:fs";
import path from "node:path";
import { importSource } from "../../scripts/command-line.mjs";
import { leaderAmong } from "../generator/leader.mjs";
import { recordCollections } from "./collections.mjs";
import { memoryOf } from "./servers.mjs";
import { sharedRun } from "./shared-run.mjs";

/** @typedef {import("../generator/latency.mjs").Timed} Timed */
/** @typedef {import("./collections.mjs").Period} Period */
/** @typedef {Timed & { collections: number[], memory: object }} Everyday */
/**
 * @template Found
 * @typedef {{ cluster: import("./servers.mjs").Cluster, quick: boolean, seconds: number, generate: (job: object) => Promise<Found> }} Run
 */

const THREE = { members: 3, hasTls: true, hasPeerTls: true, startsItself: true, unit: " ms", better: "less" };
const SYNC_DELAY_MS = 100;
const WARM_UP_SECONDS = 2;
/** Everyday load runs this many times as long as other rows, because its p99 rests on only one call in each second. */
const EVERYDAY_STRETCH = 12;
const LISTS_PER_SECOND = 0.1;

/** @type {Promise<typeof import("../../test/e2e/power/mount.ts")> | undefined} */
let imported;
/** A file system slows both servers alike, whichever system calls they sync with. */
const mounts = () => (imported ??= importSource("test/e2e/power/mount.ts"));

const everydayRun = sharedRun(async (/** @type {Run<Timed & Period>} */ { cluster, quick, seconds, generate }) => {
  const collectionsIn = recordCollections(cluster);
  const keys = quick ? 3000 : 30_000;
  await cluster.start();
  await generate({ kind: "objectFill", keys });

  /** @type {(length: { warmUpSeconds: number, seconds: number }) => Promise<Everyday>} */
  const traffic = async (length) => {
    const found = await generate({ kind: "objectTraffic", keys, perSecond: 100, ...length });
    return { latencyMs: found.latencyMs, collections: collectionsIn(found), memory: memoryOf(cluster.pids) };
  };
  const aloneSeconds = seconds * (quick ? 2 : EVERYDAY_STRETCH);
  const alone = await traffic({ warmUpSeconds: 5, seconds: aloneSeconds });

  // The lists have a process of their own, so that receiving them does not delay the timed calls.
  const listSeconds = aloneSeconds / 3;
  const [beside, lists] = await Promise.all([
    traffic({ warmUpSeconds: 1, seconds: listSeconds }),
    generate({ kind: "objectLists", delaySeconds: 1.5, perSecond: LISTS_PER_SECOND, seconds: listSeconds }),
  ]);
  return { alone, beside, lists: { ...beside, latencyMs: lists.latencyMs } };
});

/** @type {(part: string, quantile: "p50" | "p99", what: string) => object} */
const everydayRow = (part, quantile, what) => ({
  ...THREE,
  title: `three members with TLS and objects of mixed sizes: ${quantile} of ${what}`,
  // As kubeadm sets it.
  flags: ["--snapshot-count=10000"],
  run: everydayRun(part),
  figure: (/** @type {Timed} */ { latencyMs }) => latencyMs[quantile],
});

const slowDiskRun = sharedRun(async (/** @type {Run<Record<string, Timed>>} */ { cluster, seconds, generate }) => {
  const { RecordedMount } = await mounts();
  const disks = [];
  try {
    for (let i = 0; i < cluster.size; i++) {
      const disk = await RecordedMount.open(fs.mkdtempSync(path.join(cluster.dir, "disk-")));
      disks.push(disk);
      fs.symlinkSync(disk.path, path.join(cluster.dir, `member-${i}`));
    }
    await cluster.start();
    const leader = await leaderAmong(cluster.endpoints);
    const follower = (leader + 1) % cluster.size;
    let lease = 0;
    const probe = (/** @type {number} */ length) =>
      generate({ kind: "probes", member: follower, lease: ++lease, seconds: length });
    await probe(WARM_UP_SECONDS);

    /** @type {Record<string, Timed & { memory: object }>} */
    const found = {};
    for (const [layout, slow] of Object.entries({ leader: [leader], follower: [follower], all: [...disks.keys()] })) {
      for (const [i, disk] of disks.entries()) await disk.slowDown(slow.includes(i) ? SYNC_DELAY_MS : 0);
      const calls = await probe(seconds);
      const memory = memoryOf(cluster.pids);
      for (const [call, timed] of Object.entries(calls)) found[`${layout}-${call}`] = { ...timed, memory };
    }
    if ((await leaderAmong(cluster.endpoints)) !== leader) throw new Error("the leader has changed beside a slow disk");
    return found;
  } finally {
    await cluster.stop("SIGKILL");
    for (const disk of disks) await disk[Symbol.asyncDispose]();
  }
});

/** @type {(layout: string, whose: string) => [string, object][]} */
const slowDiskRows = (layout, whose) =>
  ["put", "get", "renewal"].map((call) => [
    `slow-${layout}-${call}`,
    {
      ...THREE,
      title: `syncs of ${whose} take ${SYNC_DELAY_MS} ms: median ${call} through a follower`,
      obstacle: async () => (await mounts()).mountUnsupportedReason(),
      run: slowDiskRun(`${layout}-${call}`),
      figure: (/** @type {Timed} */ { latencyMs }) => latencyMs.p50,
    },
  ]);

export const latencyRows = {
  "everyday-p50": everydayRow("alone", "p50", "100 calls a second"),
  "everyday-p99": everydayRow("alone", "p99", "100 calls a second"),
  "everyday-list-p99": everydayRow("beside", "p99", "those calls beside lists of everything"),
  "everyday-list-time": everydayRow("lists", "p50", "those lists"),
  ...Object.fromEntries([
    ...slowDiskRows("leader", "the leader"),
    ...slowDiskRows("follower", "the called follower"),
    ...slowDiskRows("all", "all members"),
  ]),
};
