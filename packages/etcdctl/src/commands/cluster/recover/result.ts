// The last check of a recovery, and its result.
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import type { Machine } from "../../../hosts/machine.ts";
import type { Outcome, Session } from "../../../hosts/session.ts";
import { identityOf } from "../common/members.ts";
import { machinesOf } from "../diagnosis/facts.ts";
import { restartReport, stillStopped } from "../job/dependents.ts";
import { endJob, heldReport } from "../job/end.ts";
import type { SourceRestore } from "../job/record.ts";
import { checksJson, dataJson } from "../restore/json.ts";
import { awaitMembers, checkUnits, findingsReport, requireKubernetes, verdictReport } from "../restore/verify.ts";
import type { Examined, RecoverOptions } from "./examine.ts";
import type { Joined } from "./finish.ts";
import { downloadReport } from "./snapshot.ts";
import { isRecovered } from "../diagnosis/diagnose.ts";

async function dataReport(
  { source, revision, snapshot, leftOut, loss }: SourceRestore,
  voters: readonly Machine[],
): Promise<Report> {
  const holder = voters.find(({ address }) => address === source);
  const endpoints = voters.flatMap(({ settings }) => settings.list("advertise-client-urls").slice(0, 1)).join();
  const join = voters[0]?.runner.stepsToAdd ? "kubeadm join" : "etcdctl cluster join";
  return [
    sentence(
      `It has the data of ${source}, up to its revision ${revision}. Any later write, which only a lost disk had, is lost.`,
    ),
    loss !== undefined && sentence(loss),
    sentence(
      `${source}:${snapshot} has that data, with all its secrets. Delete it when you no longer need it.${holder ? " To download it, run:" : ""}`,
    ),
    holder && (await downloadReport(holder, snapshot)),
    leftOut.length > 0 &&
      sentence(
        `Left out: ${leftOut.join(", ")}. Keep etcd from starting there on its old data, and change your endpoints to ${endpoints}. ` +
          `Add each one, or its replacement, with \`${join}\`.`,
      ),
  ];
}

/** A run that was interrupted at its very end has neither printed its result, nor removed its records. */
export async function nothingToRecover(
  session: Session,
  { outage }: Examined,
  { invocation }: RecoverOptions,
): Promise<Outcome> {
  const machines = machinesOf(outage.hosts);
  const job = outage.job?.command === "recover" ? outage.job : undefined;
  const restore = outage.hosts.find((host) => isRecovered(host, outage))?.record?.planned?.restore;
  const earlier = [
    restore && [sentence("An earlier recovery has restored it."), await dataReport(restore, machines)],
    job && !session.isDryRun && (await heldReport(job)),
  ];
  if (job && !session.isDryRun) await endJob(session, invocation, { done: machines });
  return {
    text: [sentence("The cluster has a leader, and these members serve. Nothing was changed."), earlier],
    json: { isChanged: false },
  };
}

function restReport(
  { examined, members, failures, restore }: Joined,
  learners: readonly Machine[],
  { invocation }: RecoverOptions,
): Report {
  const { reinstalled } = examined;
  const first = members[0]?.machine as Machine;
  const joinOf = (machine: Machine): Report => commandLine(invocation.with({ command: "join", hosts: [machine] }));
  return [
    failures.map(({ voter: { machine }, error }) => [
      sentence(`Error: ${machine.address} has not joined: ${error.message}`),
      error.details,
      sentence("When that is fixed, run:"),
      joinOf(machine),
    ]),
    learners.map((machine) => [
      sentence(`The learner on ${machine.address} is stopped. To make it a voter, run:`),
      joinOf(machine),
    ]),
    reinstalled.map(({ address }) => sentence(`${address} is not a Kubernetes node any more.`)),
    (restore.leftOut.length > 0 || reinstalled.length > 0) && first.runner.stepsToAdd?.(first.address),
  ];
}

/** Returns the findings of `doctor`. @throws HostError unless all members serve the recovered data */
async function verify(session: Session, { access, members, restore, secrets }: Joined) {
  const machines = members.map(({ machine }) => machine);
  const all = access.for(machines);
  await all.readEndpoints();
  all.restrictTo(all.knownEndpoints);
  await all.chooseRoute();
  const names = machines.map((machine) => identityOf(machine).name);
  const findings = await awaitMembers(session, all, { restored: restore.plan.anyMachine.restored, members: names });
  session.say(sentence("All members serve the recovered data."));
  await requireKubernetes(session, machines, secrets, all);
  return { findings, report: findingsReport(findings, all) };
}

export async function reportRecovery(session: Session, joined: Joined, options: RecoverOptions): Promise<Outcome> {
  const { examined, restore, members, failures, dependents, secrets } = joined;
  const machines = members.map(({ machine }) => machine);
  const all = examined.inventory.machines;
  const pending = failures.map(({ voter }) => voter.machine);
  const learners = all.filter(({ address }) => ![...machines, ...pending].some((each) => each.address === address));
  const restart = await stillStopped(joined.restart, all);
  const facts = [
    restartReport(restart, { mayBeElsewhere: dependents.elsewhere.length > 0, hasOldLeaderKeys: false }),
    await dataReport(restore, machines),
    restReport(joined, learners, options),
  ];

  // From here on, a failure prints the result too.
  session.stateOnFailure = [sentence("The cluster is recovered, but its check has not finished."), facts];
  session.atEnd(() => endJob(session, options.invocation, { done: machines, toJoin: [...pending, ...learners] }));
  const { findings, report } =
    failures.length === 0 ? await verify(session, joined) : { findings: [], report: undefined };
  const dependentsOn = ({ address }: Machine) => dependents.hosts.find(({ machine }) => machine.address === address);
  const count = `The cluster serves with ${members.length} of ${members.length + failures.length} members.`;
  return {
    isFailure: failures.length > 0,
    text: [
      report,
      await checkUnits(
        session,
        machines.flatMap((machine) => dependentsOn(machine) ?? []),
      ),
      secrets.unchecked !== undefined && sentence(secrets.unchecked),
      failures.length > 0 ? sentence(count) : verdictReport(machines),
      facts,
    ],
    json: {
      ...dataJson({ plan: restore.plan, isResumed: joined.isResumed, clients: dependents, secrets }),
      hosts: members.map(({ machine, stateBefore, keptDir }) => ({
        host: machine.address,
        member: identityOf(machine).name,
        dataDir: machine.dataDir,
        unit: machine.runner.unit.name,
        stateBefore,
        keptDir,
        restartedUnits: dependentsOn(machine)?.restarted,
        stoppedUnits: dependentsOn(machine)?.held,
      })),
      ...checksJson(machines, restart, findings),
      isChanged: true,
      source: restore.source,
      revision: restore.revision,
      snapshot: `${restore.source}:${restore.snapshot}`,
      leftOut: restore.leftOut,
      toJoin: [...pending, ...learners, ...examined.reinstalled].map(({ address }) => address),
    },
  };
}
