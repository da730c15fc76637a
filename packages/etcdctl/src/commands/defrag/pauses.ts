// Tells from each member's earlier defragmentations how long the next one will stop it.
import { blankLine, type Report, sentence } from "@etcd-ts/cli";
import { slowestSeconds } from "../../members/metrics.ts";
import type { MemberFacts } from "../../maintenance/plan.ts";
import { formatMs } from "../doctor/finding.ts";

/** Beyond this, clients with the default timeout of etcdctl get errors. */
const LONG_PAUSE_MS = 5_000;

type Facts = Pick<MemberFacts, "isOwnServer" | "defragmentations">;

function pauseOf({ isOwnServer, defragmentations }: Facts): { readonly text: string; readonly isLong?: boolean } {
  if (isOwnServer) return { text: "none, because etcd-ts keeps answering" };
  if (!defragmentations) return { text: "unknown, because its metrics do not tell" };
  const { count, seconds } = defragmentations;
  if (count === 0) return { text: "unknown, because it has had none since its start" };

  const meanMs = (1000 * seconds) / count;
  const slowestMs = 1000 * slowestSeconds(defragmentations);
  const slowest = slowestMs > meanMs ? `, slowest over ${formatMs(slowestMs)}` : "";
  return {
    text: count === 1 ? `${formatMs(meanMs)} (once)` : `${formatMs(meanMs)} on average${slowest} (${count} times)`,
    isLong: Math.max(meanMs, slowestMs) > LONG_PAUSE_MS,
  };
}

export function pausesReport(
  chosen: readonly { readonly endpoint: string; readonly facts: Facts }[],
  voterCount: number | undefined,
): Report {
  if (chosen.length === 0) return [];
  const pauses = chosen.map(({ endpoint, facts }) => ({ endpoint, ...pauseOf(facts) }));
  const advice =
    voterCount === undefined || voterCount >= 3
      ? "A rolling defragmentation avoids that: stop one member at a time, run `etcdutl defrag` on its data directory, and start it again. Wait until it is healthy before you stop the next."
      : "A rolling defragmentation would avoid that, but it needs at least three voters.";
  return [
    blankLine,
    sentence("Each member's pause, judging by its earlier defragmentations:"),
    pauses.map(({ endpoint, text }) => sentence(`${endpoint}: ${text}`, { lead: "  " })),
    pauses.some(({ isLong }) => isLong) &&
      sentence(`A pause of over ${formatMs(LONG_PAUSE_MS)} can make the member's clients time out. ${advice}`),
  ];
}
