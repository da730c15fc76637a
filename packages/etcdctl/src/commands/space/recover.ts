import { badArgs, flag, prefixFlags, report, sentence, terminalText, warning } from "@etcd-ts/cli";
import { disksNeedRecovery } from "./short-disks.ts";
import { type CommandContext, command } from "../../context.ts";
import { isRefused, withConsequence } from "../../errors.ts";
import { learnerNotes } from "../../maintenance/defragment.ts";
import { isHidden } from "../../maintenance/links.ts";
import { MaintainedCluster, NOTHING_CHANGED } from "../../maintenance/plan.ts";
import { rootNeeded } from "../../maintenance/survey.ts";
import { handoverOf, moveLeaderFlag } from "../../maintenance/turn.ts";
import { metricsFlag } from "../../members/member-metrics.ts";
import { disarmIsEnough, ROOM_PERCENT } from "../../members/quota.ts";
import { explainedFailure } from "../../failure/outage.ts";
import {
  canRecover,
  isDisarmEnough,
  membersJson,
  planLines,
  planRecovery,
  quotaIn,
  type RecoveryPlan,
} from "./recover-plan.ts";
import { separateSteps, withDownVoters } from "./recover-advice.ts";
import { Recovery, spaceAlarms } from "./recovery.ts";

export const spaceRecover = () =>
  command("recover")
    .prints("report")
    .longJob()
    .summary("Free space and disarm the NOSPACE alarm")
    .descriptionLines(
      "Compacts the history up to the latest revision, defragments all voters,",
      "the leader last, and disarms the alarm if enough space is free. Current",
      "keys and values are not changed. All voters must answer. If a defragmentation",
      "alone ends the alarm, the history is kept.",
    )
    .examples("etcdctl space recover --dry-run", "etcdctl space recover", "etcdctl space recover --without-alarm")
    .flags(
      flag.bool("dry-run", "only print what would be done"),
      flag.uint("below", "disarm the alarm only if each database is below this percentage of its quota", {
        default: String(ROOM_PERCENT),
      }),
      flag.bool("without-alarm", "compact and defragment even if no NOSPACE alarm requires it"),
      moveLeaderFlag(),
      flag.bool("yes", "do not ask for confirmation on a terminal"),
      metricsFlag(),
    )
    .ignores(...prefixFlags(), flag.string("since", ""))
    .run(async (context, args) => {
      for (const { long } of context.command.ignoredFlags.filter((each) =>
        context.command.getOptionValueSource(each.name()),
      )) {
        context.io.err.write(`Warning: ${long} has no effect on space recover\n`);
      }
      if (args.length > 0) throw badArgs("space recover accepts no arguments");
      if (context.flags.number("below") === 0) throw badArgs("--below must be a percentage above 0");
      await recover(context);
    });

async function recover(context: CommandContext): Promise<void> {
  const { flags, io } = context;
  context.prepare();
  const printer = await context.printer();
  printer.require("report");
  const log = (line: string): void => printer.note(`${terminalText(line)}\n`);
  const hasAlarm = await hasSpaceAlarm(context);
  const isEarly = !hasAlarm && flags.bool("without-alarm");
  if (!hasAlarm && !isEarly && !(await disksNeedRecovery(context))) {
    printer.print("report", { text: "There is no NOSPACE alarm: nothing to do.\n", json: { alarms: 0 } });
    io.err.write("To compact the history and defragment anyway, add --without-alarm.\n");
    return;
  }

  await using cluster = await MaintainedCluster.open(context, { otherWay: (found) => separateSteps(found, hasAlarm) });
  const goal = { hasAlarm, share: flags.number("below") };
  // Also if the validation fails: while a voter is down, this is the only way to end the alarm.
  if (await isDisarmEnough(cluster, goal))
    report(io.err, sentence(`${disarmIsEnough(goal.share, cluster.initial.silent.some(isHidden))}.`));
  const found = await cluster.validate(canRecover).catch((error: unknown) => {
    throw withDownVoters(error, cluster.initial);
  });

  const plan = await planRecovery(cluster, found, goal, flags.bool("without-alarm"));
  const { revision, mayKeepHistory, warnings, notChecked } = plan;
  const members = membersJson(plan);
  planLines(plan).forEach(log);
  io.err.write(learnerNotes(found).join(""));
  report(
    io.err,
    [...notChecked, ...warnings].map((text) => warning(text)),
  );

  const recovery = new Recovery(cluster, plan, { io, log, handover: handoverOf(flags) });
  if (flags.bool("dry-run")) {
    await recovery.turns.announceHandover(found.voters, found);
    printer.print("report", {
      text: "",
      json: { dryRun: true, revision, mayKeepHistory, members, warnings, notChecked },
    });
    return;
  }
  await cluster.confirm(
    `This ${mayKeepHistory ? "may delete" : "deletes"} the history up to revision ${revision}. Continue?`,
  );
  await recovery.run();

  const { isCompacted, disarmed } = recovery;
  const defragmented = [...recovery.turns.done.values()];
  printer.print("report", {
    text: isEarly
      ? `compacted the history, and defragmented ${defragmented.length} of ${found.voters.length} voters\n`
      : `${hasAlarm ? "disarmed the alarm" : "freed space"}${outlookOf(plan)}\n`,
    json: { revision, isCompacted, members, defragmented, disarmed, warnings, notChecked },
  });
}

function outlookOf(plan: RecoveryPlan): string {
  if (plan.warnings.length > 0) return ", but the learner will raise it again: see the warning";
  return plan.found.learners.some((learner) => quotaIn(plan, learner) === undefined)
    ? ": the voters accept writes, and it is unknown whether the learner will raise it again"
    : ": writes are accepted again";
}

async function hasSpaceAlarm(context: CommandContext): Promise<boolean> {
  await using connected = await context.connect({ isProbe: true });
  try {
    return (await spaceAlarms(connected)).length > 0;
  } catch (error) {
    throw withConsequence(
      isRefused(error) ? rootNeeded(error) : await explainedFailure(connected, error),
      NOTHING_CHANGED,
    );
  }
}
