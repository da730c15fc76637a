// What may keep a member from starting, and the one rule for whether that stops a command.
import { type Report, sentence, warning } from "@etcd-ts/cli";
import { HostError } from "./steps.ts";

export interface Obstacle {
  /** Names the host, the file and the fix. */
  readonly text: string;
  readonly details?: Report;
  /** Equal for the same obstacle on several hosts. */
  readonly key?: string | undefined;
  /**
   * A `doubt` may turn out harmless, as when it rests on settings that cannot be read. So may a `danger`, but it could
   * cost the other members too.
   */
  readonly weight: "certain" | "danger" | "doubt";
}

const WOULD_NOT_START = "etcd would fail at its next start";

/** The checks are strictest for a running member, and most lenient for a restore, whose cluster is replaced anyway. */
const SITUATIONS = {
  running: { refuses: ["certain", "danger", "doubt"], verdict: WOULD_NOT_START },
  stopped: { refuses: ["certain", "danger"], verdict: WOULD_NOT_START },
  join: { refuses: ["certain", "danger"], verdict: "etcd could not run in this cluster" },
  promotion: { refuses: ["certain"], verdict: "the learner does not answer at its peer URL" },
  restore: { refuses: ["certain"], verdict: "the restored members would not come up" },
};

type Situation = keyof typeof SITUATIONS;

export const stops = ({ weight }: Obstacle, situation: Situation): boolean =>
  SITUATIONS[situation].refuses.includes(weight);

/** Returns the obstacles as warnings. @throws HostError with those that stop a command in this situation */
export function checkObstacles(obstacles: readonly Obstacle[], situation: Situation, advice?: Report): Report {
  const decisive = obstacles.filter((each) => stops(each, situation));
  if (decisive.length === 0) return obstacles.map(({ text, details }) => [warning(text), details]);

  const list = decisive.map(({ text, details }) => [sentence(text, { lead: "- " }), details]);
  throw new HostError(SITUATIONS[situation].verdict, list, advice);
}
