// Warnings about the content of a restored database.
import { DEFAULT_PEER_URL, terminalText } from "@etcd-ts/cli";
import { identifyDatabase, openStore, readKeyValue } from "@etcd-ts/server/storage";
import { membersOfSnapshot, type SnapshotFacts } from "@etcd-ts/server/tools";
import type { CommandContext } from "../../context.ts";
import { currentKeysOf } from "../../database.ts";
import { withProgress } from "../../progress.ts";
import { restoreCommand } from "./restore-advice.ts";
import { nameIn, votersText } from "./restore-members.ts";
import { reportSize } from "./restore-size.ts";
import { newRevisionFor, type RestoreSource } from "./restore-revision.ts";

/** The oldest rows of a store of Kubernetes are the objects that it creates at its first start. */
const ROWS_EXAMINED = 10_000;

/** Prints what a restore has found, or with `isPlan` what it will lead to. */
export async function reportContent(
  context: CommandContext,
  source: RestoreSource & { readonly file: string },
  restored: {
    readonly alarms: readonly string[];
    readonly droppedAlarms?: readonly string[] | undefined;
    readonly dbSize: number;
    readonly revision: number;
  },
  { bump, isPlan }: { readonly bump: bigint; readonly isPlan: boolean },
): Promise<void> {
  if (bump === 0n) await warnOfStaleCaches(context, source);
  if (!source.chosen) warnOfAlarms(context, restored.alarms);
  if (restored.droppedAlarms?.includes("CORRUPT")) {
    context.io.err.write(
      "Warning: the snapshot has the alarm CORRUPT, which the restore leaves out. The members of its cluster had different data, " +
        "and the snapshot may be from one whose data was wrong.\n",
    );
  }
  reportSize(context, restored.dbSize, source.chosen, isPlan);
  if (isPlan && restored.revision >= 2 ** 31 && restored.revision - Number(bump) < 2 ** 31) {
    context.io.err.write(
      "The new revision exceeds 32 bits. If a client cannot store that, choose a smaller --bump-revision.\n",
    );
  }
}

export async function reportKeys({ io }: CommandContext, file: string, facts?: SnapshotFacts): Promise<void> {
  const count = await withProgress(io, (onProgress) => currentKeysOf(file, onProgress, facts));
  io.err.write(`Current keys in the snapshot: ${count ?? "unknown"}.\n`);
}

/** An API server that sees the revision go back keeps its cache, and goes on listing objects that no longer exist. */
async function warnOfStaleCaches({ io }: CommandContext, source: RestoreSource & { file: string }): Promise<void> {
  const { isKubernetesValue } = await import("@etcd-ts/kubernetes");
  if (!hasValue(source.file, isKubernetesValue)) return;
  io.err.write(
    "Warning: this is Kubernetes data, and its revision goes back. API servers and controllers that keep " +
      "running will list objects that no longer exist. Restore every member with " +
      `--bump-revision ${newRevisionFor(source).amount} --mark-compacted, or restart all of them.\n`,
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

/** Without --initial-cluster, the restore has one member at localhost, as in etcd. No other machine can join that one. */
export function warnOfLostMembers(context: CommandContext, file: string): void {
  const { flags, io } = context;
  if (flags.changed("initial-cluster")) return;
  const voters = membersOfSnapshot(file).filter(({ isLearner }) => !isLearner);
  if (voters.every(({ peerUrls }) => peerUrls.join() === DEFAULT_PEER_URL)) return;
  const dataDir = flags.string("data-dir") === "restored" ? "restored-all" : "restored";
  const single = { name: undefined, "initial-advertise-peer-urls": undefined, "wal-dir": undefined };
  const command = restoreCommand(context, {
    ...single,
    "data-dir": dataDir,
    all: true,
    "initial-cluster": votersText(voters),
  });
  io.err.write(
    `Warning: this makes a cluster of one member at ${DEFAULT_PEER_URL}, which no other machine can join. ` +
      `The snapshot is of a cluster of ${terminalText(
        voters
          .map((voter) => nameIn(voters, voter))
          .toSorted()
          .join(", "),
      )}. To restore that cluster:\n  ${command}\n`,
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
