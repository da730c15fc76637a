// Warnings about the content of a restored database.
import { DEFAULT_PEER_URL, commandLine, report, sentence, table, warning } from "@etcd-ts/cli";
import { membersOfSnapshot, type Restored, type SnapshotFacts } from "@etcd-ts/server/storage";
import type { CommandContext, ToolIo } from "../../../context.ts";
import { currentKeysOf } from "../../../database.ts";
import { withProgress } from "../../../progress.ts";
import { restoreCommand } from "./advice.ts";
import { withoutDropped } from "./leases.ts";
import { clusterOf, type MemberList, nameIn, votersText } from "./members.ts";
import { isPrintedCommand } from "./options.ts";
import { compareWithQuota } from "./size.ts";
import { newRevision } from "./revision.ts";
import { isOfKubernetes, type Restore, readFacts } from "./source.ts";

/** Prints what a restore has found, or with `isPlan` what it will lead to. */
export async function reportContent(
  context: Restore,
  restored: Pick<Restored, "alarms" | "droppedAlarms" | "dbSize" | "revision">,
  isPlan: boolean,
): Promise<void> {
  const { io, options, point } = context;
  const bump = context.plan.bump.value;
  if (bump === 0n) await warnOfStaleCaches(context);
  if (!point) warnOfAlarms(context, restored.alarms);
  if (restored.droppedAlarms?.includes("CORRUPT")) {
    report(
      io.err,
      warning(
        "the snapshot has the alarm CORRUPT, which the restore leaves out. The members of its cluster had different data, " +
          "and the snapshot may be from one whose data was wrong.",
      ),
    );
  }
  const size = { dbSize: restored.dbSize, quotaBytes: options.quotaBytes, point };
  const hasHistory = !options.compacts && bump === 0n;
  const isQuestion = isPlan && !options.isDryRun && !context.plan.printsCommands;
  compareWithQuota(io, { ...size, hasHistory, stage: !isPlan ? "written" : isQuestion ? "asked" : "planned" });
  const isExplained = isQuestion && isPrintedCommand(options);
  if (isPlan && !isExplained && restored.revision >= 2 ** 31 && restored.revision - Number(bump) < 2 ** 31) {
    report(
      io.err,
      sentence("The new revision exceeds 32 bits. If a client cannot store that, choose a smaller --bump-revision."),
    );
  }
}

/** @param droppedKeys the number of keys that the restore leaves out */
export async function reportKeys(
  { io }: CommandContext,
  file: string,
  facts?: SnapshotFacts,
  droppedKeys = 0,
): Promise<void> {
  const count = await withProgress(io, (onProgress) => currentKeysOf(file, onProgress, facts));
  const kept = count === undefined ? "unknown" : count - droppedKeys;
  report(io.err, sentence(`Current keys in the snapshot: ${kept}${withoutDropped(droppedKeys)}.`));
}

/** An API server that sees the revision go back keeps its cache, and goes on listing objects that no longer exist. */
async function warnOfStaleCaches(context: Restore): Promise<void> {
  if (!(context.plan.isOfKubernetes ?? (await isOfKubernetes(context.file)))) return;
  report(
    context.io.err,
    warning(
      "this is Kubernetes data, and its revision goes back. API servers and controllers that keep " +
        "running will list objects that no longer exist. Restore every member with " +
        `--bump-revision ${newRevision(readFacts(context.options, context)).amount} --mark-compacted, or restart all of them.`,
    ),
  );
}

/** Without --drop-alarms, a restore keeps the alarms, as etcd's does. */
function warnOfAlarms({ io }: CommandContext, alarms: readonly string[]): void {
  if (alarms.length === 0) return;
  report(
    io.err,
    warning(
      `the snapshot has the alarm ${alarms.join(" and ")}. The restored cluster refuses writes until you run ` +
        "`etcdctl alarm disarm`. To leave it out, restore all members with --drop-alarms.",
    ),
  );
}

const urlsOfEach = (list: MemberList): string[] =>
  [...clusterOf(list).urlsByName.values()].map((urls) => urls.toSorted().join());

/** To leave members out with --initial-cluster is the usual way after a lost quorum, and changes no address. */
function haveOtherUrls(chosen: MemberList, next: MemberList): boolean {
  const restored = urlsOfEach(chosen);
  const stored = next.stored.filter(({ isLearner }) => !isLearner).map(({ peerUrls }) => peerUrls.toSorted().join());
  if (restored.some((urls) => !stored.includes(urls))) return true;
  return chosen.origin !== "the flags" && restored.length < stored.length;
}

/** Warns if the next list has other peer URLs than the chosen one, and of members that need the operator's attention. */
export function warnOfMembers({ err }: ToolIo, [chosen, next]: readonly MemberList[]): void {
  if (!chosen) return;
  const { origin, value, stored } = chosen;
  if (next && haveOtherUrls(chosen, next)) {
    report(
      err,
      warning(`the peer URLs differ from those in ${next.origin}. Members reach each other only at the restored URLs.`),
      table([`  restored, from ${origin}: ${value}`, `  in ${next.origin}: ${next.value}`]),
    );
  }
  for (const member of stored) {
    const title = `${nameIn(stored, member)} at ${member.peerUrls.join()}`;
    const ofLearner = `the learner ${title} is left out. Stop it, and later add it again with an empty data directory`;
    const ofNameless = `${origin} has no name for the member ${title}. If it has never run, leave it out with --initial-cluster`;
    if (member.isLearner) report(err, warning(`${ofLearner}.`));
    else if (member.name === "" && stored.length > 1) report(err, warning(`${ofNameless}.`));
  }
}

/** Without --initial-cluster, the restore has one member at localhost, as in etcd. No other machine can join that one. */
export function warnOfLostMembers({ io, options, file }: Restore): void {
  if (options.initialCluster !== undefined) return;
  const voters = membersOfSnapshot(file).filter(({ isLearner }) => !isLearner);
  if (voters.every(({ peerUrls }) => peerUrls.join() === DEFAULT_PEER_URL)) return;
  const dataDir = options.dataDir === "restored" ? "restored-all" : "restored";
  const single = { name: undefined, "initial-advertise-peer-urls": undefined, "wal-dir": undefined };
  const command = restoreCommand(options, {
    ...single,
    "data-dir": dataDir,
    all: true,
    "initial-cluster": votersText(voters),
  });
  const names = voters.map((voter) => nameIn(voters, voter)).toSorted();
  report(
    io.err,
    warning(
      `this makes a cluster of one member at ${DEFAULT_PEER_URL}, which no other machine can join. ` +
        `The snapshot lists these members: ${names.join(", ")}. To restore that cluster:`,
    ),
    commandLine(command),
  );
}
