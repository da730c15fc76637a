// Starts the restored members, checks that they serve, and ends the job.
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import { hasApiServer } from "../../../hosts/api-server.ts";
import type { Outcome, Session } from "../../../hosts/session.ts";
import type { Finding } from "../../doctor/finding.ts";
import { startMembers } from "../common/stop-start.ts";
import { type Restart, restartReport } from "../job/dependents.ts";
import { endJob } from "../job/end.ts";
import { unfinishedReport } from "../job/roll-back.ts";
import type { JobRun } from "../job/run.ts";
import type { Checked, RestoreOptions } from "./check.ts";
import { checksJson, restoreJson } from "./json.ts";
import { awaitMembers, checkUnits, findingsReport, requireKubernetes, verdictReport } from "./verify.ts";

export interface Exchanged {
  readonly checked: Checked;
  readonly restart: Restart;
  /** The directories with the old data, by member. */
  readonly kept: ReadonlyMap<string, string | undefined>;
}

async function start(session: Session, run: JobRun, { clients }: Checked): Promise<void> {
  session.stateOnFailure = unfinishedReport("restore");
  await run.unblockMembers();
  const hosts = clients.hosts.map(({ machine, restarted }) => ({
    machine,
    units: [machine.runner.unit.name, ...restarted],
  }));
  const [failure] = (await startMembers(session, hosts)).values();
  if (failure) throw failure;
}

async function verify(session: Session, checked: Checked, stillStopped: Report): Promise<readonly Finding[]> {
  const { plan, secrets, access, targets } = checked;
  const machines = targets.map(({ machine }) => machine);
  const again = "Repeating this command would restore the cluster again.";
  const marking =
    machines.some(hasApiServer) &&
    sentence(
      "If a node has joined since the snapshot, run `kubeadm init phase mark-control-plane` there when the API is ready.",
    );
  session.stateOnFailure = [
    stillStopped,
    marking,
    sentence(
      `All members are restored, and their units were started. ${again} To repeat only the check, run ${access.laterLocation}:`,
    ),
    commandLine(access.text("doctor", "--restored", plan.anyMachine.restored)),
  ];
  const findings = await awaitMembers(session, access, plan.anyMachine);
  session.say(sentence("All members serve the restored data."));

  session.stateOnFailure = [stillStopped, marking, sentence(`etcd is restored. ${again}`)];
  await requireKubernetes(session, machines, secrets, access);
  return findings;
}

export async function finishRestore(
  session: Session,
  run: JobRun,
  { checked, restart, kept }: Exchanged,
  { invocation }: RestoreOptions,
): Promise<Outcome> {
  const { plan, clients, secrets, access, targets } = checked;
  const machines = targets.map(({ machine }) => machine);
  await start(session, run, checked);

  // From here on, a failure prints the start lines too, and the same command is a new restore.
  session.atEnd(() => endJob(session, invocation, { done: machines }));
  const stillStopped = restartReport(restart, {
    mayBeElsewhere: clients.elsewhere.length > 0,
    hasOldLeaderKeys: !plan.anyMachine.dropsShortLeases,
  });
  const findings = await verify(session, checked, stillStopped);
  return {
    text: [
      findingsReport(findings, access),
      await checkUnits(session, clients.hosts),
      stillStopped,
      secrets.unchecked !== undefined && sentence(secrets.unchecked),
      verdictReport(machines),
    ],
    json: { ...restoreJson(checked, kept), ...checksJson(machines, restart, findings) },
  };
}
