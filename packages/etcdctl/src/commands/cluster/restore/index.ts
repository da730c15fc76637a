// Restores all members of a cluster over SSH. Each member's old data is kept.
import path from "node:path";
import type { Outcome, Session } from "../../../hosts/session.ts";
import { planRestart, stopDependents } from "../job/dependents.ts";
import { isOld } from "../job/member.ts";
import { UNCHANGED } from "../job/roll-back.ts";
import { JobRun } from "../job/run.ts";
import { buildBeforeStop, buildTheRest } from "./build.ts";
import { check, type RestoreOptions } from "./check.ts";
import { finishRestore } from "./finish.ts";
import { restoreJson } from "./json.ts";
import { conditionsOf } from "./plan.ts";

export async function restoreCluster(session: Session, options: RestoreOptions): Promise<Outcome> {
  const { snapshot, invocation, flags } = options;
  await using copies = new AsyncDisposableStack();
  const checked = await check(session, options, copies);
  const { targets, clients, key, since, plan, access } = checked;
  if (session.isDryRun) return { text: UNCHANGED, json: { dryRun: true, ...restoreJson(checked) } };

  await session.confirm(`${conditionsOf(checked)}Continue? Each restored member loses all writes since the snapshot.`);
  const restore = { snapshot: path.resolve(snapshot.file), flags: invocation.ownFlags, restoreFlags: flags };
  const machines = targets.map(({ machine }) => machine);
  const run = new JobRun(session, machines, checked.job, { ...options, restore });
  copies.move();
  await using undo = run.rollBackAtEnd();

  await run.begin();
  const early = await buildBeforeStop(session, checked, snapshot);

  const old = targets.filter(isOld).map(({ machine }) => machine);
  const serving = targets.filter(({ state }) => state === "served").map(({ machine }) => machine);
  await run.block(clients, serving);
  await stopDependents(clients.hosts, (line) => session.say(line));
  const restart = await planRestart(clients.hosts);
  await run.stop(old, { leader: access.earlierView?.leader, keepsData: false });
  const built = await buildTheRest(session, checked, early);

  const keptDirs = await run.exchange({ key, since, plan }, built);
  undo.move();
  const kept = new Map(built.map(({ machine }, i) => [machine.name, keptDirs[i]]));
  return finishRestore(session, run, { checked, restart, kept }, options);
}
