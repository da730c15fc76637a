// What `space recover` says about members that are full: as voters or as learners.
import { ERROR, ExitError, hexId, humanBytes, terminalText } from "@etcd-ts/cli";
import { isShort, shortageOf } from "../../members/disk.ts";
import { quotaText } from "../../members/quota.ts";
import { errorText } from "../../errors.ts";
import { isHidden } from "../../maintenance/links.ts";
import type { MemberFacts } from "../../maintenance/plan.ts";
import { type Answering, latestRevision, type Survey, titleOf } from "../../maintenance/survey.ts";

/** Adds the way on if the refusal is due to voters that are down. Without a leader, none can be removed. */
export function withDownVoters(error: unknown, { silent, voters }: Survey): unknown {
  const missing = silent.filter(({ member }) => !member.isLearner);
  const mayRun = missing.some((each) => each.cause === undefined || each.isRunning || isHidden(each));
  if (missing.length === 0 || mayRun || !voters.some(({ status }) => status.leader !== 0n)) return error;
  const members = missing.map(({ member }) => member);
  const removals = members.map(({ id }) => `\`etcdctl member remove ${hexId(id)}\``).join(" or ");
  const text =
    `${errorText(error)}. The recovery needs every voter, so first start ${members.map(titleOf).join(" and ")}. ` +
    `Only if it is lost for good, run ${removals}`;
  return new ExitError(ERROR, text, { cause: error });
}

export const stillFull = ({ endpoint, status }: Answering, limit: string, otherCause = ""): ExitError =>
  new ExitError(
    ERROR,
    `${terminalText(endpoint)} still takes ${humanBytes(status.dbSize)} ${limit}: the alarm remains. ` +
      `Delete keys (\`etcdctl space\` shows where they are) or raise --quota-backend-bytes, and run this again${otherCause}`,
  );

/** A compaction keeps the deletion markers of its own revision, and during the alarm no put can follow a deletion. */
export function fullOfMarkers(
  { endpoint, status }: Answering,
  {
    quota,
    keyBytes,
    isSkipped,
  }: { readonly quota: number | undefined; readonly keyBytes: number; readonly isSkipped: boolean },
): ExitError {
  const steps =
    status.dbSize < (quota ?? 0)
      ? "Run `etcdctl alarm disarm`, and after the next write, `etcdctl space recover --without-alarm`"
      : "Delete one more key or raise --quota-backend-bytes, and run this again";
  const gaps = isSkipped ? ". If there was no such deletion, its pages have gaps, which `etcdctl defrag` closes" : "";
  return new ExitError(
    ERROR,
    `${terminalText(endpoint)} still takes ${humanBytes(status.dbSize)} ${quotaText(quota)}: the alarm remains. ` +
      `The current keys take only ${humanBytes(keyBytes)}, but a large deletion leaves a marker for each key until a later revision is compacted. ${steps}${gaps}`,
  );
}

/** Returns the steps of the recovery for members that can be reached only on their own machines. */
export const separateSteps = (found: Survey, hasAlarm: boolean): string =>
  "save a snapshot, and take the steps yourself, with your connection flags. " +
  `Run \`etcdctl compaction ${latestRevision(found)}\` once, which deletes the history. ` +
  "Then run `etcdctl defrag --when 'size > 0'` on each member's machine, one after the other" +
  (hasAlarm ? ". Last, if each has reported room, run `etcdctl alarm disarm`" : "");

/** Explains why a member has refused the test request. */
export function stillRefuses(at: Answering, { disks }: MemberFacts): ExitError {
  const short = disks.find(isShort);
  if (short) {
    const { text } = shortageOf(terminalText(at.endpoint), short, disks);
    return new ExitError(ERROR, `${text}. If the current values fill the disk, delete keys and run this again`);
  }
  if (!at.member.isLearner) return stillFull(at, "and refuses writes");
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
