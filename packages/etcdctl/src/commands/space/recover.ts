import { badArgs, ERROR, ExitError, flag, humanBytes, prefixFlags, terminalText } from "@etcd-ts/cli";
import { AlarmType, KV } from "@etcd-ts/client/wire";
import { disksNeedRecovery, shortDiskNotes } from "./short-disks.ts";
import { alarmsIn, disarm, listAlarms } from "../../cluster/alarms.ts";
import { type CommandContext, type Connected, command } from "../../context.ts";
import { errorText, isRefused, kindOf, withConsequence } from "../../errors.ts";
import { Defragmentation, learnerNotes } from "../../maintenance/defragment.ts";
import { compact } from "../../maintenance/idle.ts";
import {
  allVotersAnswer,
  MaintainedCluster,
  NOTHING_CHANGED,
  type Requirement,
  type Step,
} from "../../maintenance/plan.ts";
import { type Answering, rootNeeded } from "../../maintenance/survey.ts";
import { handoverOf, moveLeaderFlag } from "../../maintenance/turn.ts";
import { warnOfSeveralClusters } from "../../cluster/identity.ts";
import { metricsFlag } from "../../cluster/member-metrics.ts";
import { disarmIsEnough, haveRoom, quotaText, ROOM_PERCENT } from "../../cluster/quota.ts";
import { explainedFailure } from "../../failure/outage.ts";
import { fullLearnerWarnings, noRoomNote, stillFull, stillRefuses } from "./recover-advice.ts";

export const spaceRecover = () =>
  command("recover")
    .prints("report")
    .longJob()
    .summary("Free space and disarm the NOSPACE alarm")
    .descriptionLines(
      "Compacts the history up to the latest revision, defragments all voters,",
      "the leader last, and disarms the alarm if enough space is free. Current",
      "keys and values are not changed. All voters must answer.",
    )
    .examples("etcdctl space recover --dry-run", "etcdctl space recover", "etcdctl space recover --without-alarm")
    .flags(
      flag.bool("dry-run", "only print what would be done"),
      flag.uint("below", "disarm the alarm only if each database is below this percentage of its quota", {
        default: String(ROOM_PERCENT),
      }),
      flag.bool("without-alarm", "compact and defragment even if there is no NOSPACE alarm"),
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
  const log = (line: string): void => printer.note(`${terminalText(line)}\n`);
  await warnOfSeveralClusters(context);
  const hasAlarm = await hasSpaceAlarm(context);
  const isEarly = !hasAlarm && flags.bool("without-alarm");
  if (!hasAlarm && !isEarly && !(await disksNeedRecovery(context))) {
    printer.print("report", { text: "There is no NOSPACE alarm: nothing to do.\n", json: { alarms: 0 } });
    if (io.err.isTerminal) io.err.write("To compact the history and defragment anyway, add --without-alarm.\n");
    return;
  }
  await using cluster = await MaintainedCluster.open(context);
  const { connected } = cluster;
  const share = flags.number("below");
  const answering = [...cluster.initial.voters, ...cluster.initial.learners];
  const facts = new Map(
    await Promise.all(answering.map(async (each) => [each.member.id, await cluster.firstFactsOf(each)] as const)),
  );
  const quotaOf = ({ member }: Answering): number | undefined => facts.get(member.id)?.quota;
  const sizes = answering.map((each) => ({ size: each.status.dbSize, quota: quotaOf(each) }));
  if (hasAlarm && haveRoom(sizes, share)) io.err.write(`${disarmIsEnough(share)}.\n`);
  const found = await cluster.validate(canRecover);
  const revision = Math.max(...found.voters.map(({ status }) => status.header?.revision ?? 0));
  const members = found.voters.map((voter) => {
    const {
      endpoint,
      isLeader,
      status: { dbSize, dbSizeInUse },
    } = voter;
    const quota = quotaOf(voter);
    const limit = quotaText(quota);
    log(`${endpoint}: ${humanBytes(dbSize)} ${limit}, ${humanBytes(dbSizeInUse)} in use${isLeader ? ", leader" : ""}`);
    return { endpoint, isLeader, dbSize, dbSizeInUse, quota: Number.isFinite(quota) ? quota : undefined };
  });
  log(`1. Compact up to revision ${revision}: earlier values can no longer be read or restored.`);
  log("2. Defragment the members in this order.");
  if (hasAlarm) log(`3. Disarm the alarm if each database then takes less than ${share}% of its quota.`);
  if (hasAlarm && found.voters.some((voter) => quotaOf(voter) === undefined)) {
    log("   Where the quota is unknown, disarm it in any case, and check that the member accepts a write.");
  }
  const warnings = fullLearnerWarnings(found, quotaOf);
  const notChecked = [...facts.values()].flatMap(({ unchecked }) => unchecked ?? []);
  io.err.write([...learnerNotes(found), ...[...notChecked, ...warnings].map((text) => `Warning: ${text}\n`)].join(""));
  const withoutRoom = new Set<bigint>();
  // The compaction alone can make room on the disk of a member of etcd-ts, which survives the failure.
  const isTolerated = ({ member, endpoint }: Answering, error: unknown): boolean => {
    if (!facts.get(member.id)?.isOwnServer || !errorText(error).includes("no space left on device")) return false;
    io.err.write(noRoomNote(endpoint));
    withoutRoom.add(member.id);
    return true;
  };
  const goal = { kind: "recover", alarmPercent: hasAlarm ? share : undefined } as const;
  const turns = new Defragmentation(cluster, { io, goal, handover: handoverOf(flags), log, isTolerated });
  if (flags.bool("dry-run")) {
    await turns.announceHandover(found.voters, found);
    printer.print("report", { text: "", json: { dryRun: true, revision, members, warnings, notChecked } });
    return;
  }
  await cluster.confirm("Continue?");

  let isCompactionSent = false;
  const compaction: Step = {
    title: "compacting",
    ifStopped: () =>
      isCompactionSent ? `the history may be compacted${hasAlarm ? ", and the alarm remains" : ""}` : NOTHING_CHANGED,
    async run() {
      isCompactionSent = true;
      await compact(connected, revision);
      log(`compacted up to revision ${revision}`);
    },
  };
  const { done, skipped } = turns;
  const steps = turns.steps(found.voters, { maySkip: true });
  let disarmed = 0;
  /** The second round for skipped members, if the cluster turns out to be full. */
  let late: readonly Step[] | undefined;
  const lacksRoom = (voter: Answering): boolean => {
    const quota = quotaOf(voter);
    return hasAlarm && quota !== undefined && !haveRoom([{ size: voter.status.dbSize, quota }], share);
  };
  /** All members have the same data, so one that etcd has rewritten shows the size that another would get. */
  const wouldShrink = ({ status }: Answering): boolean =>
    [...done].some(([id, { afterBytes }]) => !facts.get(id)?.isOwnServer && afterBytes < status.dbSize);
  /** Plans the second round. Returns false if it has no member, or is over. */
  const planLate = (isChosen: (voter: Answering) => boolean): boolean => {
    const chosen = late ? [] : skipped.filter(isChosen);
    if (chosen.length > 0) late = turns.steps(chosen, { maySkip: false });
    return chosen.length > 0;
  };
  const disarming: Step = {
    title: "disarming the alarm",
    ifStopped: () =>
      `the history is compacted${done.size === found.voters.length ? " and the members are defragmented" : ""}`,
    async run({ voters, learners }) {
      const full = voters.find(lacksRoom);
      if (full) {
        if (planLate(wouldShrink)) return;
        const room = ". First free space on its disk, so that the defragmentation fits";
        const gaps =
          ". If `etcdctl space` shows far less than that size, its pages have gaps, which `etcdctl defrag` closes";
        const isLeft = !late && skipped.some(({ member }) => member.id === full.member.id);
        throw stillFull(full, quotaText(quotaOf(full)), withoutRoom.has(full.member.id) ? room : isLeft ? gaps : "");
      }
      // Other members may have raised the alarm in the meantime.
      for (const alarm of await spaceAlarms(connected)) {
        await disarm(connected, alarm);
        disarmed++;
      }
      // Even the test request would make a full learner raise the alarm again.
      if (warnings.length > 0) return;
      for (const voter of voters) {
        if (await acceptsWrites(connected, voter.endpoint)) continue;
        if (planLate((each) => quotaOf(each) === undefined)) return;
        const owners = (await spaceAlarms(connected)).map(({ memberId }) => memberId);
        const owner = [...learners, ...voters].find(({ member }) => owners.includes(member.id)) ?? voter;
        throw stillRefuses(owner, await cluster.factsOf(owner));
      }
    },
  };
  const sayWhatItWaitsFor = (step: Step): void => {
    const what = step === compaction ? `removing the history up to revision ${revision}` : step.title;
    const say = (text: string): void => io.err.write(`${terminalText(text)}\n`);
    say(`Waiting: still ${what}.`);
    void shortDiskNotes(connected, found.voters).then((notes) => notes.forEach(say));
  };
  await cluster.carryOut([compaction, ...steps, disarming], canRecover, sayWhatItWaitsFor);
  if (late) await cluster.carryOut([...late, disarming], canRecover, sayWhatItWaitsFor);
  const defragmented = [...done.values()];
  const isLearnerUnknown = found.learners.some((each) => quotaOf(each) === undefined);
  const outlook =
    warnings.length > 0
      ? ", but the learner will raise it again: see the warning"
      : isLearnerUnknown
        ? ": the voters accept writes, and it is unknown whether the learner will raise it again"
        : ": writes are accepted again";
  printer.print("report", {
    text: isEarly
      ? `compacted the history, and defragmented ${defragmented.length} of ${found.voters.length} voters\n`
      : `${hasAlarm ? "disarmed the alarm" : "freed space"}${outlook}\n`,
    json: { revision, members, defragmented, disarmed, warnings, notChecked },
  });
}

/**
 * Sends a put in the branch of a transaction that is never taken. The member checks it against the alarm and its quota, and
 * raises the alarm if it is full, but no key or revision changes.
 */
async function acceptsWrites({ client, timeoutMs }: Connected, endpoint: string): Promise<boolean> {
  const put = { request: { kind: "requestPut", value: { key: Buffer.from("health") } } } as const;
  try {
    await client.call(KV.methods.txn, { failure: [put] }, { timeoutMs, endpoint });
    return true;
  } catch (error) {
    if (kindOf(error) === "NoSpace") return false;
    throw withConsequence(error, "the alarm is disarmed, but it is unknown whether writes are accepted");
  }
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
