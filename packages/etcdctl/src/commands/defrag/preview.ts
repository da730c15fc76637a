// The dry run of a plain `defrag`. Like that command, it makes no health check, and goes on after a member that fails.
import { ERROR, exitSilently, humanBytes, report, writeLine } from "@etcd-ts/cli";
import { Member } from "@etcd-ts/client/wire";
import { alarmsIn } from "../../members/alarms.ts";
import { isOwnServer, MemberMetrics } from "../../members/member-metrics.ts";
import type { CommandContext, Connected } from "../../context.ts";
import { errorText } from "../../errors.ts";
import { refreshSizes } from "../../maintenance/idle.ts";
import { DEFRAG_METRIC, requireRoot } from "../../maintenance/plan.ts";
import type { Answering } from "../../maintenance/survey.ts";
import { historyReport, STANDING_ALARM } from "./outlook.ts";
import { pausesReport } from "./pauses.ts";
import { sizesJson, sizesTable } from "./sizes.ts";
import { listTargets, reach, type Target, type Targets } from "./targets.ts";

const LEARNER_PROBLEM = "it is a learner: stop it, run `etcdutl defrag` on its machine, and start it again";

/** @throws where the defragmentation would */
async function measure(connected: Connected, target: Target, targets: Targets): Promise<Answering> {
  let { endpoint, status } = await reach(connected, target, targets);
  if (status.isLearner) throw new Error(LEARNER_PROBLEM);
  // These calls need a quorum, which the defragmentation does not.
  if (status.leader !== 0n) {
    await requireRoot(connected, endpoint.trim());
    await refreshSizes(connected, endpoint.trim()).catch(() => {});
    ({ endpoint, status } = await reach(connected, target, targets));
  }
  const member = target.member ?? Member.create({ id: status.header?.memberId ?? 0n });
  return { member, endpoint, status, isLeader: status.leader === member.id };
}

export async function previewEndpoints(context: CommandContext): Promise<void> {
  const { flags, io } = context;
  context.prepare();
  const printer = await context.printer();
  printer.require("report");
  const targets = await listTargets(context);
  await using connected = await context.connect({ endpoints: targets.endpoints, isProbe: true });
  const metrics = await MemberMetrics.open(connected, flags.list("metrics-urls"));

  const results = await Promise.all(
    targets.all.map((target) =>
      measure(connected, target, targets).catch((error: unknown) => ({
        endpoint: target.endpoint,
        error: errorText(error),
      })),
    ),
  );
  const failures = results.filter((each) => "error" in each);
  // A member with two URLs releases its space only once.
  const members = results
    .filter((each) => "status" in each)
    .filter((each, at, all) => all.findIndex(({ member }) => member.id === each.member.id) === at);
  const gainOf = ({ status }: Answering): number => status.dbSize - status.dbSizeInUse;
  const expectedBytes = members.reduce((sum, each) => sum + gainOf(each), 0);
  const rows = members.map((voter) => ({ voter, isChosen: true }));

  if (rows.length > 0) printer.note(sizesTable(rows));
  for (const { endpoint, error } of failures)
    writeLine(io.err, `Would fail to defragment etcd member[${endpoint}] (${error})`);
  printer.print("report", {
    text: `would release about ${humanBytes(expectedBytes)}\n`,
    json: { dryRun: true, members: sizesJson(rows), expectedBytes, notChecked: [], failures },
  });

  const pauses = members.map(async (each) => {
    const page = await metrics.read(each);
    return {
      endpoint: each.endpoint,
      facts: { isOwnServer: isOwnServer(page), defragmentations: page?.durations(DEFRAG_METRIC) },
    };
  });
  const voterCount = targets.list?.members.filter(({ isLearner }) => !isLearner).length;
  report(io.err, pausesReport(await Promise.all(pauses), voterCount));
  const hasAlarm = alarmsIn(members.map(({ status }) => status)).some(({ alarm }) => alarm === "NOSPACE");
  report(io.err, hasAlarm ? STANDING_ALARM : await historyReport({ metrics }, members, gainOf));
  if (failures.length > 0) throw exitSilently(ERROR, "an endpoint could not be defragmented");
}
