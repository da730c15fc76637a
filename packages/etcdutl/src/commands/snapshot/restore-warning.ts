// Warnings about the content of a restored database.
import { DEFAULT_PEER_URL, terminalText } from "@etcd-ts/cli";
import { identifyDatabase, openStore, parseInitialCluster, type Restored, readKeyValue } from "@etcd-ts/server/storage";
import { membersOfSnapshot, type SnapshotFacts } from "@etcd-ts/server/tools";
import type { CommandContext, ToolIo } from "../../context.ts";
import { currentKeysOf } from "../../database.ts";
import { withProgress } from "../../progress.ts";
import { restoreCommand } from "./restore-advice.ts";
import { type MemberList, nameIn, votersText } from "./restore-members.ts";
import { compareWithQuota } from "./restore-size.ts";
import { newRevision } from "./restore-revision.ts";
import { type Restore, readFacts } from "./restore-source.ts";

/** The oldest rows of a store of Kubernetes are the objects that it creates at its first start. */
const ROWS_EXAMINED = 10_000;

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
    io.err.write(
      "Warning: the snapshot has the alarm CORRUPT, which the restore leaves out. The members of its cluster had different data, " +
        "and the snapshot may be from one whose data was wrong.\n",
    );
  }
  const size = { dbSize: restored.dbSize, quotaBytes: options.quotaBytes, point };
  const hasHistory = !options.compacts && bump === 0n;
  compareWithQuota(io, { ...size, hasHistory, stage: isPlan ? "planned" : "restored" });
  if (isPlan && restored.revision >= 2 ** 31 && restored.revision - Number(bump) < 2 ** 31) {
    io.err.write(
      "The new revision exceeds 32 bits. If a client cannot store that, choose a smaller --bump-revision.\n",
    );
  }
}

export async function reportKeys({ io }: CommandContext, file: string, facts?: SnapshotFacts): Promise<void> {
  const count = await withProgress(io, (onProgress) => currentKeysOf(file, onProgress, facts));
  io.err.write(`Current keys in the snapshot: ${count ?? "unknown"}.\n`);
}

/** An API server that sees the revision go back keeps its cache, and goes on listing objects that no longer exist. */
async function warnOfStaleCaches(context: Restore): Promise<void> {
  const { isKubernetesValue } = await import("@etcd-ts/kubernetes");
  if (!hasValue(context.file, isKubernetesValue)) return;
  context.io.err.write(
    "Warning: this is Kubernetes data, and its revision goes back. API servers and controllers that keep " +
      "running will list objects that no longer exist. Restore every member with " +
      `--bump-revision ${newRevision(readFacts(context.options, context)).amount} --mark-compacted, or restart all of them.\n`,
  );
}

/** Without --drop-alarms, a restore keeps the alarms, as etcd's does. */
function warnOfAlarms({ io }: CommandContext, alarms: readonly string[]): void {
  if (alarms.length === 0) return;
  io.err.write(
    `Warning: the snapshot has the alarm ${alarms.join(" and ")}. The restored cluster refuses writes until you run ` +
      "`etcdctl alarm disarm`. To leave it out, restore all members with --drop-alarms.\n",
  );
}

const urlsOfEach = (cluster: string): string[] =>
  [...parseInitialCluster(cluster).values()].map((urls) => urls.toSorted().join());

/** To leave members out with --initial-cluster is the usual way after a lost quorum, and changes no address. */
function haveOtherUrls(chosen: MemberList, next: MemberList): boolean {
  const restored = urlsOfEach(chosen.value);
  const stored = next.stored.filter(({ isLearner }) => !isLearner).map(({ peerUrls }) => peerUrls.toSorted().join());
  if (restored.some((urls) => !stored.includes(urls))) return true;
  return chosen.origin !== "the flags" && restored.length < stored.length;
}

/** Warns if the next list has other peer URLs than the chosen one, and of members that need the operator's attention. */
export function warnOfMembers({ err }: ToolIo, [chosen, next]: readonly MemberList[]): void {
  if (!chosen) return;
  const { origin, value, stored } = chosen;
  if (next && haveOtherUrls(chosen, next)) {
    err.write(
      `Warning: the peer URLs differ from those in ${next.origin}. Members reach each other only at the restored URLs.\n` +
        `  restored, from ${origin}: ${terminalText(value)}\n  in ${next.origin}: ${terminalText(next.value)}\n`,
    );
  }
  for (const member of stored) {
    const title = terminalText(`${nameIn(stored, member)} at ${member.peerUrls.join()}`);
    const ofLearner = `the learner ${title} is left out. Stop it, and later add it again with an empty data directory`;
    const ofNameless = `${origin} has no name for the member ${title}. If it has never run, leave it out with --initial-cluster`;
    if (member.isLearner) err.write(`Warning: ${ofLearner}.\n`);
    else if (member.name === "" && stored.length > 1) err.write(`Warning: ${ofNameless}.\n`);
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
  io.err.write(
    `Warning: this makes a cluster of one member at ${DEFAULT_PEER_URL}, which no other machine can join. ` +
      `The snapshot lists these members: ${terminalText(names.join(", "))}. To restore that cluster:\n  ${command}\n`,
  );
}

function hasValue(file: string, test: (value: Uint8Array) => boolean): boolean {
  using store = openStore(file, identifyDatabase(file, { acceptsDamagedHash: true }).kind);
  const rows = store.cursor("key");
  for (let count = 0; count < ROWS_EXAMINED && rows.next(); count++) {
    try {
      if (test(readKeyValue(rows.value).value)) return true;
    } catch {
      // --skip-hash-check restores damaged rows too.
    }
  }
  return false;
}
