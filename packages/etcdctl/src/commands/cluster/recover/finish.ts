// Starts the restored source, and joins the other hosts to it.
import { sentence } from "@etcd-ts/cli";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { reexamine } from "../../../hosts/examine.ts";
import type { Session } from "../../../hosts/session.ts";
import { HostError, orHostError } from "../../../hosts/steps.ts";
import { startUnits } from "../../../hosts/systemd.ts";
import { knowsLeader } from "../common/quorum.ts";
import { awaitWhileRunning } from "../common/stop-start.ts";
import { liftBlocks } from "../job/blocks.ts";
import { planRestart, type Restart } from "../job/dependents.ts";
import { saveRecord } from "../job/record.ts";
import { HostTarget } from "../join/host.ts";
import { joinRecovered } from "../join/index.ts";
import type { Restored, Voter } from "./restore-source.ts";

export interface Serving extends Restored {
  /** Asks only the members of the recovered cluster. */
  readonly access: ClusterAccess;
  /** The order in which the operator starts the clients that were stopped. */
  readonly restart: Restart;
}

export interface Joined extends Serving {
  readonly failures: readonly { readonly voter: Voter; readonly error: HostError }[];
}

/** Returns why the members are not seen to serve yet. A member stores its client URLs only when it has a leader. */
async function reasonToWait(access: ClusterAccess): Promise<string | undefined> {
  if (!(await access.readEndpoints())) return "has not started";
  access.restrictTo(access.knownEndpoints);
  await access.chooseRoute();
  const view = await orHostError(access.view());
  if (view instanceof HostError) return `cannot be checked, because this command ${view.message}`;
  return view.isLoginRefused || view.members.some(knowsLeader) ? undefined : `does not answer ${access.location}`;
}

export async function startSource(session: Session, restored: Restored): Promise<Serving> {
  const { examined, members, dependents } = restored;
  const { machine, record } = members[0] as Voter;
  const { address, host, runner } = machine;
  // What Patroni has on its disks changes as soon as somebody starts it.
  const restart = await planRestart(dependents.hosts);

  const watch = await runner.watchStart(host);
  if (record?.isBlocked) {
    const units = [runner.unit.name, ...record.units.restarted];
    session.say(sentence(`Starting ${units.join(", ")} on ${address}`));
    const unblocked = { ...record, isBlocked: false };
    await liftBlocks(machine, unblocked);
    await startUnits(host, units);
    await saveRecord(machine, unblocked);
  }

  session.stateOnFailure = sentence(
    `${address} is restored, and was started. To resume the recovery, run the same command again.`,
  );
  const access = examined.inventory.access.for(members.map((each) => each.machine));
  await awaitWhileRunning(session, { machine, id: "", watch }, () => reasonToWait(access));
  session.say(sentence(`${address} serves the recovered data.`));
  return { ...restored, access, restart };
}

/** A join that fails does not end the recovery, because the cluster serves without that host. */
export async function joinOthers(session: Session, serving: Serving): Promise<Joined> {
  const members = [...serving.members];
  const failures: Joined["failures"][number][] = [];
  const join = async (voter: Voter): Promise<Voter> => {
    const machine = await reexamine(voter.machine);
    const access = serving.access.for([machine]);
    access.restrictTo(serving.access.knownEndpoints);
    session.say(sentence(`Joining ${machine.address}`));
    return { ...voter, machine, keptDir: await joinRecovered(session, new HostTarget(session, machine, access)) };
  };

  for (const voter of serving.toJoin) {
    const result = await orHostError(join(voter)).finally(() => {
      session.stateOnFailure = sentence(
        "The recovered cluster serves, but not all hosts have joined. To resume, run the same command again.",
      );
    });
    session.signal.throwIfAborted();
    if (result instanceof HostError) failures.push({ voter, error: result });
    else members.push(result);
  }
  return { ...serving, members, failures };
}
