// What `space recover` says about members that are full: by their quota or their disk, as voters or as learners.
import { ERROR, ExitError, hexId, humanBytes, terminalText } from "@etcd-ts/cli";
import { DISK_ADVICE, diskText, mayRaiseAlarm } from "../../cluster/disk.ts";
import { haveRoom, quotaText, ROOM_PERCENT } from "../../cluster/quota.ts";
import type { MemberFacts } from "../../maintenance/plan.ts";
import { type Answering, type Survey, titleOf } from "../../maintenance/survey.ts";

const isBelowQuota = ({ status }: Answering, { quota }: MemberFacts): boolean =>
  haveRoom([{ size: status.dbSize, quota }], ROOM_PERCENT);

const belowQuotaText = ({ endpoint, status }: Answering, { quota, disk }: MemberFacts): string =>
  `${terminalText(endpoint)} takes only ${humanBytes(status.dbSize)} ${quotaText(quota)}, and ${diskText(disk)}`;

/** Returns a warning if the member's disk, and not its quota, may have raised the alarm. */
export const fullDiskWarnings = (at: Answering, facts: MemberFacts): readonly string[] =>
  mayRaiseAlarm(facts.disk) && isBelowQuota(at, facts)
    ? [
        `${belowQuotaText(at, facts)}. ${DISK_ADVICE}. That keeps the history. This command shrinks only the database file.`,
      ]
    : [];

export const stillFull = ({ endpoint, status }: Answering, limit: string, otherCause = ""): ExitError =>
  new ExitError(
    ERROR,
    `${terminalText(endpoint)} still takes ${humanBytes(status.dbSize)} ${limit}: the alarm remains. ` +
      `Delete keys (\`etcdctl space\` shows where they are) or raise --quota-backend-bytes, and run this again${otherCause}`,
  );

/** Explains why a member has raised the alarm again at the test request. */
export function raisedAgain(at: Answering, facts: MemberFacts): ExitError {
  if (isBelowQuota(at, facts)) {
    const keys = at.member.isLearner ? "" : ". If the database itself fills the disk, delete keys and run this again";
    return new ExitError(
      ERROR,
      `${belowQuotaText(at, facts)}. It refuses writes: the alarm remains. ${DISK_ADVICE}${keys}`,
    );
  }
  const isUnknown = facts.quota === undefined;
  const otherCause = isUnknown
    ? `. If it is far below its quota, check its disk, whose free space is unknown: ${DISK_ADVICE}`
    : "";
  if (!at.member.isLearner) return stillFull(at, "and refuses writes", otherCause);
  return new ExitError(ERROR, `${titleOf(at.member)} has raised the alarm again. ${learnerAdvice(at)}`);
}

export const noRoomNote = (endpoint: string): string =>
  `Skipping ${terminalText(endpoint)}: its disk has no room for the copy that a defragmentation makes. ` +
  "New writes use the free pages of its file.\n";

/** etcd's default for --max-request-bytes. */
const WRITE_BYTES_MAX = 1.5 * 2 ** 20;

/** A learner compares its own file with its quota at each write, and raises the alarm for the whole cluster. */
export const fullLearnerWarnings = (
  { learners }: Survey,
  quotaOf: (learner: Answering) => number | undefined,
): readonly string[] =>
  learners.flatMap((learner) => {
    const { member, status } = learner;
    const room = (quotaOf(learner) ?? Number.POSITIVE_INFINITY) - status.dbSize;
    if (room > WRITE_BYTES_MAX) return [];
    const write = room > 0 ? `a write of more than ${humanBytes(room)}` : "the next write";
    return `${titleOf(member)} is full too, so it raises the alarm again at ${write}. ${learnerAdvice(learner)}`;
  });

const learnerAdvice = ({ member }: Answering): string =>
  `Stop it, run \`etcdutl defrag\` and start it, or run \`etcdctl member remove ${hexId(member.id)}\`; ` +
  "then disarm the alarm if it is back.";
