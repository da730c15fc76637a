// Calls off a restore or a recovery that has replaced no member, or removes what a finished one has left.
import { commandLine, sentence } from "@etcd-ts/cli";
import type { Outcome, Session, Unreached } from "../../hosts/session.ts";
import { HostError, onAll } from "../../hosts/steps.ts";
import { connectHosts, type HostOptions } from "./common/connect.ts";
import { endJob, heldReport } from "./job/end.ts";
import { recordedFacts, requireOwnRecord } from "./job/record.ts";
import { rollBack } from "./job/roll-back.ts";
import { examineJob, type Job, unlistedHosts } from "./job/state.ts";

const UNCHANGED = sentence("Nothing was changed.");

function refusalOf(job: Job, { invocation }: HostOptions): HostError {
  const unlisted = unlistedHosts(job);
  const fact =
    job.phase === "superseded"
      ? `the other hosts of the \`cluster ${job.command}\` have become another cluster since`
      : `the unfinished \`cluster ${job.command}\` may have replaced a member`;
  return new HostError(
    `${fact}, so the old members must not start`,
    job.phase === "irreversible" &&
      unlisted.length > 0 &&
      sentence(`Only all of its hosts can show that it has not. It also has ${unlisted.join(", ")}.`),
    sentence("For the next step, run:"),
    commandLine(invocation.with({ command: "doctor" })),
  );
}

function planOf(job: Job | undefined): string {
  if (!job)
    return "These hosts have no unfinished restore or recovery. This removes any drop-in or copy of a snapshot that is left.";
  if (job.phase === "finished")
    return `The \`cluster ${job.command}\` has finished. This removes its files and its blocks.`;
  return `The \`cluster ${job.command}\` has replaced no member. This removes its files and its blocks, and starts the intact members that ran.`;
}

export async function unblockCluster(session: Session, options: HostOptions): Promise<Outcome> {
  session.stateOnFailure = UNCHANGED;
  let unreached: readonly Unreached[] = [];
  const { machines } = await connectHosts(session, options, {
    isDown: true,
    afterLogin: recordedFacts,
    requireHosts(examined, lost) {
      if (examined.length === 0 && lost[0]) throw lost[0].error;
      unreached = lost;
      return examined;
    },
  });
  await onAll(machines, requireOwnRecord);
  const job = await examineJob(machines);
  session.say(unreached.map(({ error }) => [sentence(`Error: ${error.message}`), error.details]));
  if (job?.phase === "irreversible" || job?.phase === "superseded") throw refusalOf(job, options);

  const facts = { command: job?.command, isCalledOff: job?.phase === "reversible" };
  session.say(sentence(planOf(job)));
  if (session.isDryRun) return { text: UNCHANGED, json: { dryRun: true, ...facts } };
  await session.confirm("Continue?");
  session.requireLocks();
  session.stateOnFailure = undefined;

  if (job?.phase === "reversible") {
    const { report, isDone, started } = await rollBack(session, machines, options);
    return { text: report, isFailure: !isDone || unreached.length > 0, json: { ...facts, started } };
  }
  const held = job && (await heldReport(job));
  const isDone = await endJob(session, options.invocation, { done: machines });
  const text = [isDone && sentence(`Nothing is left on ${machines.map(({ address }) => address).join(", ")}.`), held];
  return { text, isFailure: !isDone || unreached.length > 0, json: { ...facts, started: [] } };
}
