import { badArgs, ERROR, ExitError, flag, hexId, humanBytes, prefixFlags, terminalText } from "@etcd-ts/cli";
import { AlarmType } from "@etcd-ts/client/wire";
import { alarmsIn, disarm, listAlarms } from "../../cluster/alarms.ts";
import { type CommandContext, type Connected, command } from "../../context.ts";
import { isRefused, withConsequence } from "../../errors.ts";
import { defragmentSteps, learnerNotes } from "../../maintenance/defragment.ts";
import { compact } from "../../maintenance/idle.ts";
import {
  allVotersAnswer,
  MaintainedCluster,
  NOTHING_CHANGED,
  type Requirement,
  type Step,
} from "../../maintenance/plan.ts";
import { rootNeeded, type Survey, titleOf } from "../../maintenance/survey.ts";
import { quotaBytes } from "../../cluster/quota.ts";
import { explainedFailure } from "../../failure/outage.ts";

export const spaceRecover = () =>
  command("recover")
    .summary("Free space and disarm the NOSPACE alarm")
    .descriptionLines(
      "Compacts the history up to the latest revision, defragments all voters,",
      "the leader last, and disarms the alarm if enough space is free. Current",
      "keys and values are not changed. All voters must answer.",
    )
    .examples("etcdctl space recover --dry-run", "etcdctl space recover")
    .flags(
      flag.bool("dry-run", "only print what would be done"),
      flag.uint("below", "disarm the alarm only if each database is below this percentage of its quota", {
        default: "80",
      }),
      flag.bool("yes", "do not ask for confirmation on a terminal"),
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

const canRecover: Requirement = (cluster) => {
  allVotersAnswer(cluster);
  if (alarmsIn(cluster.voters.map(({ status }) => status)).some(({ alarm }) => alarm === "CORRUPT")) {
    throw new ExitError(ERROR, "the CORRUPT alarm is raised too, and prevents a compaction: see `etcdctl doctor`");
  }
};

async function recover(context: CommandContext): Promise<void> {
  const { flags, io } = context;
  context.prepare();
  const printer = await context.printer();
  printer.require("report");
  const log = (line: string): void => {
    if (printer.format === "simple") io.out.write(`${terminalText(line)}\n`);
  };
  if (!(await hasSpaceAlarm(context))) {
    printer.print("report", { text: "There is no NOSPACE alarm: nothing to do.\n", json: { alarms: 0 } });
    return;
  }
  await using cluster = await MaintainedCluster.open(context);
  const { connected } = cluster;
  const found = await cluster.validate(canRecover);
  const revision = Math.max(...found.voters.map(({ status }) => status.header?.revision ?? 0));
  const share = flags.number("below");
  // If a member does not report its quota, the best estimate is the database size that raised the alarm.
  const largest = Math.max(...found.voters.map(({ status }) => status.dbSize));
  const quotas = new Map<bigint, number>();
  for (const each of [...found.voters, ...found.learners]) {
    quotas.set(each.member.id, (await quotaBytes(connected, each)) ?? largest);
  }
  const members = found.voters.map(({ member, endpoint, isLeader, status: { dbSize, dbSizeInUse } }) => {
    const quota = quotas.get(member.id) ?? largest;
    return { endpoint, isLeader, dbSize, dbSizeInUse, quota: Number.isFinite(quota) ? quota : undefined };
  });
  for (const { endpoint, isLeader, dbSize, dbSizeInUse, quota } of members) {
    const limit = quota === undefined ? "without a quota" : `of ${humanBytes(quota)}`;
    const sizes = `${humanBytes(dbSize)} ${limit}, ${humanBytes(dbSizeInUse)} in use`;
    log(`${endpoint}: ${sizes}${isLeader ? ", leader" : ""}`);
  }
  log(`1. Compact up to revision ${revision}: earlier values can no longer be read or restored.`);
  log("2. Defragment the members in this order.");
  log(`3. Disarm the alarm if each database then takes less than ${share}% of its quota.`);
  const warnings = fullLearnerWarnings(found, quotas);
  io.err.write([...learnerNotes(found), ...warnings.map((text) => `Warning: ${text}\n`)].join(""));
  if (flags.bool("dry-run")) {
    printer.print("report", { text: "", json: { dryRun: true, revision, members, warnings } });
    return;
  }
  await cluster.confirm("Continue?");

  let isCompactionSent = false;
  const compaction: Step = {
    title: "compacting",
    ifStopped: () => (isCompactionSent ? "the history may be compacted, and the alarm remains" : NOTHING_CHANGED),
    async run() {
      isCompactionSent = true;
      await compact(connected, revision);
      log(`compacted up to revision ${revision}`);
    },
  };
  const { steps, done } = defragmentSteps(cluster, { chosen: found.voters, log });
  let disarmed = 0;
  const disarming: Step = {
    title: "disarming the alarm",
    ifStopped: () => "the history is compacted and the members are defragmented",
    async run({ voters }) {
      for (const { member, endpoint, status } of voters) {
        const quota = quotas.get(member.id) ?? largest;
        if (status.dbSize * 100 < share * quota) continue;
        throw new ExitError(
          ERROR,
          `${terminalText(endpoint)} still takes ${humanBytes(status.dbSize)} of ${humanBytes(quota)}: the alarm ` +
            "remains. Delete keys (`etcdctl space` shows where they are) or raise --quota-backend-bytes, and run this again",
        );
      }
      // Other members may have raised the alarm in the meantime.
      for (const alarm of await spaceAlarms(connected)) {
        await disarm(connected, alarm);
        disarmed++;
      }
    },
  };
  await cluster.carryOut([compaction, ...steps, disarming], canRecover);
  printer.print("report", {
    text: `disarmed the alarm${warnings.length > 0 ? ", but the learner will raise it again: see the warning" : ": writes are accepted again"}\n`,
    json: { revision, members, defragmented: [...done.values()], disarmed, warnings },
  });
}

const spaceAlarms = async (connected: Connected) =>
  (await listAlarms(connected)).alarms.filter(({ alarm }) => alarm === AlarmType.NoSpace);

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

/** etcd's default for --max-request-bytes. */
const WRITE_BYTES_MAX = 1.5 * 2 ** 20;

/** A learner compares its own file with its quota at each write, and raises the alarm for the whole cluster. */
const fullLearnerWarnings = ({ learners }: Survey, quotas: ReadonlyMap<bigint, number>): readonly string[] =>
  learners.flatMap(({ member, status }) => {
    const room = (quotas.get(member.id) ?? 0) - status.dbSize;
    if (room > WRITE_BYTES_MAX) return [];
    const write = room > 0 ? `a write of more than ${humanBytes(room)}` : "the next write";
    return (
      `${titleOf(member)} is full too, so it raises the alarm again at ${write}. Stop it, run \`etcdutl defrag\` and ` +
      `start it, or run \`etcdctl member remove ${hexId(member.id)}\`; then disarm the alarm if it is back.`
    );
  });
