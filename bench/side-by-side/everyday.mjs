// Rows for everyday load: three members with TLS that are idle, or take a few watched writes, as under Kubernetes.
//
// One cluster goes through all phases, so the first of these rows takes two minutes per server and round, and the
// others no time. CPU time is the sum over the members, and memory their mean.
// @ts-check
import { sharedRun } from "./shared-run.mjs";

/** @typedef {{ count: number, tookMs: number, serverCpuMs: number, memory: { anonymous: number, mapped: number } }} Phase */
/** @typedef {{ cluster: import("./servers.mjs").Cluster, quick: boolean, generate: (job: object) => Promise<Phase>, memoryNow: () => Phase["memory"] }} Run */

const MEMBERS = 3;
const WRITES = { kind: "paced", keys: 200, valueBytes: 2000 };

/** In order. "Warm" is after 20,000 writes, which a cluster at 40 writes a second has taken after eight minutes. */
const PHASES = {
  settling: { perSecond: 0, seconds: 2 },
  freshIdle: { perSecond: 0, seconds: 10 },
  fresh40: { perSecond: 40, seconds: 15 },
  fresh400: { perSecond: 400, seconds: 10 },
  warming: { perSecond: 400, seconds: 39 },
  warm400: { perSecond: 400, seconds: 10 },
  warm40: { perSecond: 40, seconds: 20 },
  warmIdle: { perSecond: 0, seconds: 15 },
};
const QUICK_SHARE = 0.2;

/** @param {Run} run */
async function runPhases({ cluster, quick, generate, memoryNow }) {
  await cluster.start();
  /** @type {Record<string, Phase>} */
  const found = {};
  for (const [name, { perSecond, seconds }] of Object.entries(PHASES)) {
    const spent = await generate({ ...WRITES, perSecond, seconds: quick ? seconds * QUICK_SHARE : seconds });
    const { anonymous, mapped } = memoryNow();
    found[name] = { ...spent, memory: { anonymous: anonymous / MEMBERS, mapped: mapped / MEMBERS } };
  }
  return found;
}

const runOf = sharedRun(runPhases);

/**
 * @param {keyof typeof PHASES} phase
 * @param {string} title
 * @param {{ unit: string, figure: (found: Phase) => number }} value
 * @param {number} [goal]
 */
function row(phase, title, value, goal) {
  return {
    ...value,
    title: `three members with TLS, ${title}`,
    better: "less",
    members: MEMBERS,
    hasTls: true,
    hasPeerTls: true,
    startsItself: true,
    goal,
    run: runOf(phase),
  };
}

const perSecond = { unit: " ms/s", figure: (/** @type {Phase} */ it) => (it.serverCpuMs * 1000) / it.tookMs };
const perWrite = { unit: " ms", figure: (/** @type {Phase} */ it) => it.serverCpuMs / it.count };
const memory = { unit: " MB", figure: (/** @type {Phase} */ it) => it.memory.anonymous / 1e6 };

export const everydayRows = {
  "everyday-idle-fresh": row("freshIdle", "fresh: CPU when idle", perSecond, 1),
  "everyday-40-fresh": row("fresh40", "fresh: CPU per watched write of 2 kB, at 40 a second", perWrite, 1.2),
  "everyday-400-fresh": row("fresh400", "fresh: CPU per write at 400 a second", perWrite),
  "everyday-idle": row("warmIdle", "warmed up: CPU when idle", perSecond, 1),
  "everyday-40": row("warm40", "warmed up: CPU per write at 40 a second", perWrite, 1),
  "everyday-400": row("warm400", "warmed up: CPU per write at 400 a second", perWrite),
  "everyday-memory-fresh": row("fresh40", "fresh: memory of a member at 40 writes a second", memory),
  "everyday-memory": row("warm40", "warmed up: memory of a member at 40 writes a second", memory, 1.3),
};
