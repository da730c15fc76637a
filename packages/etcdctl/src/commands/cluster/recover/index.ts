// Recovers from a lost quorum: restores the host with the newest data as a cluster of one, and joins the others to it.
import { blankLine, sentence } from "@etcd-ts/cli";
import type { Outcome, Session } from "../../../hosts/session.ts";
import { hostsTable, rowOf } from "../diagnosis/report.ts";
import { UNCHANGED } from "../job/roll-back.ts";
import { runningHeldReport } from "../job/state.ts";
import { confirmRecovery, describeRecovery } from "./confirm.ts";
import { decide, type Examined, examineAgain, examineHosts, type RecoverOptions, runFor } from "./examine.ts";
import { joinOthers, startSource } from "./finish.ts";
import { prepareRestore, type Restored, redoRestore, restoreSource, resumeRestored } from "./restore-source.ts";
import { nothingToRecover, reportRecovery } from "./result.ts";

async function finish(session: Session, restored: Restored, options: RecoverOptions): Promise<Outcome> {
  const serving = await startSource(session, restored);
  const joined = await joinOthers(session, serving);
  return reportRecovery(session, joined, options);
}

async function recover(session: Session, examined: Examined, options: RecoverOptions): Promise<Outcome> {
  const { outage, diagnosis } = examined;
  session.say(
    hostsTable(outage.hosts.map((host) => rowOf(host, outage))),
    blankLine,
    await runningHeldReport(outage.job),
  );
  if (diagnosis.kind === "finish recovery" || diagnosis.kind === "restore source") {
    const text = [sentence("This command would resume the unfinished recovery."), UNCHANGED];
    if (session.isDryRun) return { text, json: { dryRun: true, isResumed: true } };
    if (diagnosis.kind === "restore source")
      return recover(session, await redoRestore(session, examined, diagnosis), options);
    return finish(session, await resumeRestored(session, examined, diagnosis, options), options);
  }

  // A repeated run that does not go on calls off what the earlier one has begun.
  await using earlier = new AsyncDisposableStack();
  const isCalledOff = outage.job?.command === "recover" && outage.job.phase === "reversible" && !session.isDryRun;
  if (isCalledOff) earlier.use(runFor(session, examined, options).rollBackAtEnd());

  const decision = decide(examined, options);
  if (!decision) {
    earlier.move();
    return nothingToRecover(session, examined, options);
  }
  const described = await describeRecovery(session, examined, decision, options);
  if (session.isDryRun) return { text: UNCHANGED, json: { dryRun: true, ...described.facts } };

  const confirmed = await confirmRecovery(session, described, options);
  const run = runFor(session, confirmed.examined, options);
  earlier.move();
  await using undo = run.rollBackAtEnd();

  await run.block(confirmed.dependents);
  await run.stop(confirmed.examined.inventory.machines, { leader: undefined, keepsData: true });
  // Only stopped members can be verified.
  session.say(sentence("Comparing the data directories"));
  const prepared = await prepareRestore(session, await examineAgain(session, confirmed.examined), confirmed, options);
  const restored = await restoreSource(session, run, prepared);
  undo.move();
  return finish(session, restored, options);
}

export async function recoverCluster(session: Session, options: RecoverOptions): Promise<Outcome> {
  session.stateOnFailure = UNCHANGED;
  return recover(session, await examineHosts(session, options), options);
}
