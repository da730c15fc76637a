// Builds each new member beside the old one. That also verifies each host's copy of the snapshot.
import { sentence } from "@etcd-ts/cli";
import type { BuiltAnswer } from "@etcd-ts/cli/operations";
import type { Session } from "../../../hosts/session.ts";
import { onAll } from "../../../hosts/steps.ts";
import { buildMember, isOld } from "../job/member.ts";
import type { Built } from "../job/run.ts";
import { copyToAll, type Snapshot } from "../job/snapshot-copy.ts";
import type { NamedTarget, Preview } from "./plan.ts";

/** Has the members that are built. */
type Early = ReadonlyMap<NamedTarget, BuiltAnswer>;

function build(session: Session, { machine }: NamedTarget, { plan }: Preview, isBeforeStop: boolean) {
  session.say(sentence(`Building the new member on ${machine.address}`));
  return buildMember(machine, plan.anyMachine, { isBeforeStop });
}

/** Gives each host the snapshot, and builds wherever that leaves the running members room. */
export async function buildBeforeStop(session: Session, previewed: Preview, snapshot: Snapshot): Promise<Early> {
  const old = previewed.targets.filter(isOld);
  const lacking = old.filter(({ lacksCopy }) => lacksCopy).map(({ machine }) => machine);
  await copyToAll(lacking, snapshot, (line) => session.say(line));

  const early = new Map<NamedTarget, BuiltAnswer>();
  const withRoom = old.filter(({ needsStopToBuild }) => !needsStopToBuild);
  await onAll(withRoom, async (target) => {
    const answer = await build(session, target, previewed, true);
    if (!answer.needsStopToBuild) early.set(target, answer);
    else session.say(sentence(`${target.machine.address} has room for the new member only after the stop.`));
  });
  return early;
}

/** Returns all members that are to be exchanged. */
export const buildTheRest = (session: Session, previewed: Preview, early: Early): Promise<Built[]> =>
  onAll(previewed.targets.filter(isOld), async (target) => {
    const { droppedKeys } = early.get(target) ?? (await build(session, target, previewed, false));
    return { machine: target.machine, oldId: target.memberId, droppedKeys };
  });
