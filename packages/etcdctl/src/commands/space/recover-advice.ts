// What `space recover` says about members that are full: as voters or as learners.
import { ERROR, ExitError, hexId, humanBytes, terminalText } from "@etcd-ts/cli";
import { isShort, shortageOf } from "../../cluster/disk.ts";
import type { MemberFacts } from "../../maintenance/plan.ts";
import { type Answering, type Survey, titleOf } from "../../maintenance/survey.ts";

export const stillFull = ({ endpoint, status }: Answering, limit: string, otherCause = ""): ExitError =>
  new ExitError(
    ERROR,
    `${terminalText(endpoint)} still takes ${humanBytes(status.dbSize)} ${limit}: the alarm remains. ` +
      `Delete keys (\`etcdctl space\` shows where they are) or raise --quota-backend-bytes, and run this again${otherCause}`,
  );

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
