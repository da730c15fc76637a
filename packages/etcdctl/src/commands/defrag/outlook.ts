// Says what a defragmentation leaves to do: a standing NOSPACE alarm, or a history that fills the database.
import { type Report, sentence, warning } from "@etcd-ts/cli";
import { alarmsIn } from "../../members/alarms.ts";
import { COMPACT_COMMAND, longHistoryText, NOTABLE_BYTES } from "../../members/history.ts";
import { ROOM_PERCENT } from "../../members/quota.ts";
import type { MaintainedCluster } from "../../maintenance/plan.ts";
import type { Answering } from "../../maintenance/survey.ts";
import { isDisarmEnough } from "../space/recover-plan.ts";

/** A gain below this share of the size counts as almost nothing. */
const SMALL_GAIN = 0.1;

const ALARM = "the NOSPACE alarm is raised, so the cluster refuses writes, and a defragmentation does not disarm it.";
const RECOVERY = "To end it, run `etcdctl space recover`, which deletes the history.";
/** If voters are out of reach, `space recover` only names steps, and this defragmentation may be one of them. */
const SEPARATE_RECOVERY =
  "`etcdctl space recover --dry-run` names the steps that end it. If you have just compacted and defragmented, " +
  "first delete keys (`etcdctl space` shows where they are) or raise --quota-backend-bytes.";

export const STANDING_ALARM: Report = warning(`${ALARM} ${RECOVERY}`);

/** Returns undefined if the last health check has seen no NOSPACE alarm. */
export async function alarmReport(cluster: MaintainedCluster): Promise<Report | undefined> {
  const alarms = alarmsIn(cluster.latest.voters.map(({ status }) => status));
  if (!alarms.some(({ alarm }) => alarm === "NOSPACE")) return undefined;

  const hasHidden = cluster.latest.linked.length > 0;
  if (!(await isDisarmEnough(cluster, { hasAlarm: true, share: ROOM_PERCENT })))
    return warning(`${ALARM} ${hasHidden ? SEPARATE_RECOVERY : RECOVERY}`);
  const condition = hasHidden
    ? "There is room here now. When the members on the other machines have room too,"
    : "The members have room now, so";
  return warning(`${ALARM} ${condition} run \`etcdctl alarm disarm\`.`);
}

/** @param gainOf the bytes that a voter has released, or could release */
export async function historyReport(
  cluster: Pick<MaintainedCluster, "metrics">,
  voters: readonly Answering[],
  gainOf: (voter: Answering) => number,
): Promise<Report> {
  const staysLarge = (voter: Answering): boolean =>
    voter.status.dbSizeInUse >= NOTABLE_BYTES && gainOf(voter) < SMALL_GAIN * voter.status.dbSize;
  const [first] = voters;
  if (!first || !voters.every(staysLarge)) return [];

  const counts = longHistoryText(first.status, await cluster.metrics.read(first));
  if (counts === undefined) return [];
  return sentence(
    `A defragmentation keeps the history, which has ${counts}. To compact it, see \`${COMPACT_COMMAND}\`.`,
  );
}
