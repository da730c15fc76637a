import { ERROR, ExitError, exitSilently, humanBytes, report, terminalText } from "@etcd-ts/cli";
import { needsQuota, type Rule } from "@etcd-ts/formats/defrag-rule";
import type { CommandContext } from "../../context.ts";
import { errorText } from "../../errors.ts";
import { Defragmentation, learnerNotes } from "../../maintenance/defragment.ts";
import { refreshSizes, untilCompacted } from "../../maintenance/idle.ts";
import { allVotersAnswer, MaintainedCluster } from "../../maintenance/plan.ts";
import { type Answering, type Survey, titleOf } from "../../maintenance/survey.ts";
import { METRICS_ADVICE } from "../../members/member-metrics.ts";
import { handoverOf } from "../../maintenance/turn.ts";
import { untilSnapshotsEnd } from "../../maintenance/downloads.ts";
import { alarmReport, historyReport } from "./outlook.ts";
import { pausesReport } from "./pauses.ts";
import { sizesJson, sizesTable } from "./sizes.ts";

const LEARNER_REFUSAL =
  "the member in --endpoints is a learner, which cannot be defragmented while it runs. " +
  "Stop it, run `etcdutl defrag --data-dir DIR` on its machine, and start it again";

/**
 * Runs `defrag` with --when, --pause or --move-leader: chooses members, prints the plan and,
 * except in a dry run, carries it out.
 */
export async function defragmentByPlan(context: CommandContext, rule: Rule): Promise<void> {
  const { flags, io } = context;
  context.prepare();
  const printer = await context.printer();
  printer.require("report");
  await using cluster = await MaintainedCluster.open(context, {
    isForEndpoints: !flags.bool("cluster"),
    otherWay: () => "run this command without --cluster on each member's machine, one after the other",
  }).catch((error: unknown) => {
    const isForLearner = !flags.bool("cluster") && errorText(error).includes("not supported for learner");
    throw isForLearner ? new ExitError(ERROR, LEARNER_REFUSAL, { cause: error }) : error;
  });
  const turns = new Defragmentation(cluster, {
    io,
    goal: { kind: "release" },
    handover: handoverOf(flags),
    log: (line) => printer.note(`${line}\n`),
    pauseMs: flags.milliseconds("pause"),
  });
  const found = await cluster.validate(allVotersAnswer, async ({ voters }) => {
    // The sizes are final only then.
    const settle = async (voter: Answering): Promise<void> => {
      await untilCompacted(cluster.connected, voter.endpoint);
      if (!flags.bool("dry-run"))
        await untilSnapshotsEnd(cluster, voter, { io, log: (line) => io.err.write(`${line}\n`) });
      await refreshSizes(cluster.connected, voter.endpoint);
    };
    await Promise.all(cluster.selected(voters).map(settle));
  });
  const selected = cluster.selected(found.voters);
  const plan = await Promise.all(
    selected.map(async (voter) => {
      const { dbSize: size, dbSizeInUse: used } = voter.status;
      const { quota, unchecked } = await cluster.firstFactsOf(voter);
      if (quota === undefined && needsQuota(flags.string("when"))) {
        const text = `${terminalText(voter.endpoint)} does not report its quota: compare the size with bytes instead, or ${METRICS_ADVICE}`;
        throw new ExitError(ERROR, text);
      }
      const sizes = { size, used, free: size - used, quota: quota ?? Number.NaN };
      return { voter, ...sizes, unchecked, isChosen: rule(sizes) && !(await turns.skips(voter, "exact")) };
    }),
  );
  const chosen = plan.filter(({ isChosen }) => isChosen);
  const expected = chosen.reduce((sum, { free }) => sum + free, 0);
  printer.note(sizesTable(plan));
  const notChecked = chosen.flatMap(({ unchecked }) => unchecked ?? []);
  if (chosen.length > 0 && found.linked.length > 0) notChecked.push(uncheckedVoters(found));
  const skipped = learnerNotes({ learners: cluster.selected(found.learners), silent: cluster.selected(found.silent) });
  io.err.write([...skipped, ...notChecked.map((text) => `Warning: ${text}\n`)].join(""));
  const json = {
    members: sizesJson(plan),
    expectedBytes: expected,
    notChecked,
  };
  const voters = chosen.map(({ voter }) => voter);
  const gainOf = ({ member, status }: Answering): number =>
    status.dbSize - (turns.done.get(member.id)?.afterBytes ?? status.dbSizeInUse);
  const sayWhatIsLeft = async (): Promise<void> => {
    const alarm = await alarmReport(cluster);
    if (alarm) report(io.err, alarm);
    else report(io.err, await historyReport(cluster, selected, gainOf));
  };
  if (flags.bool("dry-run")) {
    await turns.announceHandover(voters, found);
    printer.print("report", { text: `would release about ${humanBytes(expected)}\n`, json: { dryRun: true, ...json } });
    const members = voters.map(async (voter) => ({
      endpoint: voter.endpoint,
      facts: await cluster.firstFactsOf(voter),
    }));
    report(io.err, pausesReport(await Promise.all(members), found.voters.length + found.linked.length));
    return await sayWhatIsLeft();
  }
  await cluster.carryOut(turns.steps(voters, { maySkip: false }), allVotersAnswer);
  const { done } = turns;
  const defragmented = [...done.values()];
  const released = defragmented.reduce((sum, { beforeBytes, afterBytes }) => sum + beforeBytes - afterBytes, 0);
  const text = `released ${humanBytes(Math.max(0, released))} on ${done.size} of ${found.members.length} members\n`;
  printer.print("report", { text, json: { ...json, defragmented, releasedBytes: released } });
  let hasOutgrown = false;
  for (const { voter, size, quota } of plan) {
    const after = done.get(voter.member.id)?.afterBytes ?? size;
    if (!(after >= quota)) continue;
    hasOutgrown ||= size < quota;
    io.err.write(
      `Warning: ${terminalText(voter.endpoint)} takes ${humanBytes(after)}, and its quota is ${humanBytes(quota)}. It refuses writes ` +
        "until you run `etcdctl space recover`, or raise --quota-backend-bytes.\n",
    );
  }
  await sayWhatIsLeft();
  if (hasOutgrown) throw exitSilently(ERROR, "a member has outgrown its quota");
}

const uncheckedVoters = ({ linked }: Survey): string =>
  `only the peer connection was checked for ${linked.map(titleOf).join(" and ")}. ` +
  "Without a member's client port, it is unknown whether it has caught up, or is being defragmented";
