// Recovers from a lost quorum: restores the host with the newest data as a cluster of one, and joins the others to it.
import { blankLine, sentence } from "@etcd-ts/cli";
import type { Outcome, Session } from "../../../hosts/session.ts";
import { hostsTable, rowOf } from "../diagnosis/report.ts";
import { confirmRecovery, describeRecovery } from "./confirm.ts";
import { decide, type Examined, examineHosts, type RecoverOptions } from "./examine.ts";
import { joinOthers, startSource } from "./finish.ts";
import { prepareRestore, type Restored, redoRestore, restoreSource, resumeRestored } from "./restore-source.ts";
import { nothingToRecover, reportRecovery } from "./result.ts";
import { rollBack, stopAll } from "./stop.ts";

const UNCHANGED = sentence("No member was stopped or restored.");

async function finish(session: Session, restored: Restored, options: RecoverOptions): Promise<Outcome> {
  const serving = await startSource(session, restored);
  const joined = await joinOthers(session, serving);
  return reportRecovery(session, joined, options);
}

async function recover(session: Session, examined: Examined, options: RecoverOptions): Promise<Outcome> {
  const { outage, diagnosis } = examined;
  session.say(hostsTable(outage.hosts.map((host) => rowOf(host, outage))), blankLine);
  if (diagnosis.kind === "finish recovery" || diagnosis.kind === "restore source") {
    const text = [sentence("This command would resume the unfinished recovery."), UNCHANGED];
    if (session.isDryRun) return { text, json: { dryRun: true, isResumed: true } };
    if (diagnosis.kind === "restore source")
      return recover(session, await redoRestore(session, examined, diagnosis), options);
    return finish(session, await resumeRestored(session, examined, diagnosis, options), options);
  }

  // Until the source is replaced, any end of this run lets the old members start again.
  await using undo = new AsyncDisposableStack();
  let known = examined;
  if (!session.isDryRun) undo.defer(() => rollBack(session, known));

  const decision = decide(examined, options);
  if (!decision) return nothingToRecover(session, examined);
  const described = await describeRecovery(session, examined, decision, options);
  if (session.isDryRun) return { text: UNCHANGED, json: { dryRun: true, ...described.facts } };

  const confirmed = await confirmRecovery(session, described, options);
  known = await stopAll(session, confirmed);
  const prepared = await prepareRestore(session, known, confirmed, options);
  undo.move();
  return finish(session, await restoreSource(session, prepared), options);
}

export async function recoverCluster(session: Session, options: RecoverOptions): Promise<Outcome> {
  session.stateOnFailure = UNCHANGED;
  return recover(session, await examineHosts(session, options), options);
}
