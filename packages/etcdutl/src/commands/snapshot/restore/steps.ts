// The command for any machine in separate steps, so that `etcdctl cluster` can build all members before it stops one.
import path from "node:path";
import { report } from "@etcd-ts/cli";
import type { BuiltAnswer, MemberState, ReplacedAnswer, RestoreStep } from "@etcd-ts/cli/operations";
import { buildDatabase, checkPlace, exchangeBuilt, NoSpaceError } from "@etcd-ts/server/storage";
import { revisionOf } from "../../../database.ts";
import { hex, printJson } from "../../../print.ts";
import { runJob } from "../../../run-job.ts";
import { besideResult } from "../../../temporary-place.ts";
import { refuseUnusedPlace } from "./any-machine.ts";
import { doubtsAbout } from "./doubts.ts";
import { droppedKeysOf } from "./leases.ts";
import { snapshotMembers } from "./members.ts";
import { checkAgainstOldData, type OldData, stateOfMember } from "./old-data.ts";
import type { RestoreContext } from "./options.ts";
import { checkPlaces } from "./places.ts";
import { type Plan, planRestore } from "./plan.ts";
import { type Restore, readFacts, storageOptions } from "./source.ts";
import { otherMachineWarning, placeReport } from "./summary.ts";
import { warnOfMembers } from "./warning.ts";

type Step<Name> = RestoreStep & { readonly name: Name };

/** Passes the snapshot to `use`, with the plan that follows from it. */
export type SnapshotOpener = (use: (restore: Restore) => Promise<void>) => Promise<void>;

/** The command line fixes the plan, so the snapshot need not be on this machine. */
function withoutSnapshot(context: RestoreContext, old: OldData | undefined, step: RestoreStep): Restore {
  const { options } = context;
  const listed = (step.name === "check" && step.outline?.members) || [];
  const members = listed.map((member) => ({ ...member, id: BigInt(`0x${member.id}`) }));
  // It has --initial-cluster, so there are members.
  const plan = planRestore(options, { ...readFacts(options, { old }), snapshotMembers: members }) as Plan;
  return { ...context, plan, old, file: options.snapshotName, point: undefined };
}

function stateOf(context: Restore): MemberState {
  const { options, plan, old } = context;
  return {
    name: plan.local?.name.value ?? "",
    dataDir: options.dataDir,
    state: stateOfMember(context),
    memberId: old?.own && hex(old.own.id),
    isInterrupted: old && path.basename(old.memberDir) !== "member",
  };
}

/** Returns whether the build must wait for the stop. */
async function check(context: Restore, { outline, copyBytes }: Step<"check">): Promise<boolean> {
  const { io, options, plan, old } = context;
  checkAgainstOldData(context, Number(options.snapshotRevision));
  const places = await checkPlaces(context, { isPlan: true });
  report(io.err, places.warnings);
  refuseUnusedPlace(context, places);
  if (!outline) return false;

  const { databaseBytes, unpackedBytes } = outline;
  const copy = { folder: path.dirname(options.snapshotName), bytes: copyBytes };
  const unpacked = { folder: besideResult(options.dataDir)(unpackedBytes).folder, bytes: unpackedBytes };
  const place = await checkPlace(storageOptions(context), { databaseBytes, copy, unpacked }, Date.now());
  warnOfMembers(io, plan.lists);
  report(io.err, otherMachineWarning(context), placeReport(place));
  if (old) report(io.err, doubtsAbout({ members: snapshotMembers(plan.lists), access: undefined }, old.served));
  return !place.hasRoomBeforeStop;
}

async function build(open: SnapshotOpener, { isBeforeStop }: Step<"build">): Promise<BuiltAnswer> {
  let droppedKeys = 0;
  try {
    await open(async (context) => {
      const revision = revisionOf(context.file);
      // The build explains a snapshot that cannot be read.
      if (revision !== undefined) checkAgainstOldData(context, revision);
      const storage = storageOptions(context);
      await runJob(context, (job) => buildDatabase({ ...job, ...storage }, { isBeforeStop, nowMs: Date.now() }));
      droppedKeys = (await droppedKeysOf(context, storage.facts)).dropped;
    });
    return { droppedKeys };
  } catch (error) {
    if (isBeforeStop && error instanceof NoSpaceError) return { needsStopToBuild: true };
    throw error;
  }
}

/** The old data has changed since the build, so it is checked again. */
function exchange(context: Restore): Promise<ReplacedAnswer> {
  checkAgainstOldData(context, Number(context.options.snapshotRevision));
  return exchangeBuilt(storageOptions(context), Date.now());
}

/** Prints the answer to a step. A member that is restored already is left as it is. */
export async function answerStep(
  context: RestoreContext,
  step: RestoreStep,
  { old, open }: { readonly old: OldData | undefined; readonly open: SnapshotOpener },
): Promise<void> {
  const restore = withoutSnapshot(context, old, step);
  const member = stateOf(restore);
  const isOld = member.state === "old" || member.state === "none";
  if (isOld && step.name === "check") printJson(context, { ...member, needsStopToBuild: await check(restore, step) });
  else if (isOld && step.name === "build") printJson(context, await build(open, step));
  else if (isOld && step.name === "exchange") printJson(context, await exchange(restore));
  else printJson(context, member);
}
