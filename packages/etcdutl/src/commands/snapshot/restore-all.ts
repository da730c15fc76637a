// `snapshot restore --all`: restores a whole cluster, or prints the command for each machine.
import fs from "node:fs";
import { alignColumns, badArgs, isRepository, terminalText } from "@etcd-ts/cli";
import { restoreCluster } from "@etcd-ts/server/storage";
import { chownCommand, chownText } from "../../chown-advice.ts";
import type { CommandContext } from "../../context.ts";
import { hex, isJson, printJson } from "../../print.ts";
import { runJob } from "../../run-job.ts";
import { refuseMomentFlags, withDatabase } from "../../snapshot-input.ts";
import {
  type ClusterPlan,
  checkForOtherMachines,
  chosenToken,
  commandsFor,
  firstMemberOf,
  optionsOf,
  requireSnapshotFile,
} from "./restore-commands.ts";
import { chooseMembers } from "./restore-members.ts";
import { chosenBump, type RestoreSource } from "./restore-revision.ts";
import { warnOfLogRoom } from "./restore-size.ts";
import { reportContent, reportKeys } from "./restore-warning.ts";

/** Flags that describe a single member. */
const MEMBER_FLAGS = ["name", "initial-advertise-peer-urls"];

export async function restoreAll(context: CommandContext, snapshotName: string): Promise<void> {
  const { flags, io } = context;
  for (const name of MEMBER_FLAGS)
    if (flags.changed(name)) throw badArgs(`--${name} applies to a single member and cannot be used with --all`);
  if (flags.bool("print-commands")) {
    requireSnapshotFile(snapshotName);
    const { text, json } = commandsFor(context, await examine(context, snapshotName));
    if (isJson(context)) printJson(context, json);
    else io.out.write(text);
    return;
  }
  if (flags.changed("wal-dir")) throw badArgs("--wal-dir can be used with --all only together with --print-commands");
  const isDryRun = flags.bool("dry-run");
  const { clusterId, revision, backend, dbSize, members, pendingChown, bump, initialClusterToken } = await withDatabase(
    context,
    snapshotName,
    { dataDir: flags.string("data-dir"), wrongHash: flags.bool("skip-hash-check") ? "ignore" : "caller" },
    async (file, chosen) => {
      const source = { name: snapshotName, file, chosen };
      const plan = planFor(context, source);
      const options = optionsOf(context, plan, file);
      const restored = await runJob(context, (job) => restoreCluster({ ...job, ...options }));
      plan.reportMembers();
      if (isDryRun || io.err.isTerminal) await reportKeys(context, file, options.facts);
      await reportContent(context, source, restored, { bump: plan.bump.amount, isPlan: isDryRun });
      warnOfLogRoom(context, source, { ...restored, dataDir: flags.string("data-dir") });
      return { ...plan, ...restored };
    },
  );
  if (members.length > 1) warnOfTypedToken(context, bump.amount);
  if (isJson(context)) {
    printJson(context, {
      ...(isDryRun ? { dryRun: true } : {}),
      clusterId: hex(clusterId),
      initialClusterToken,
      backend,
      revision,
      dbSize,
      bumpRevision: Number(bump.amount),
      members: members.map(({ id, name, peerUrls, dataDir }) => ({ id: hex(id), name, peerURLs: peerUrls, dataDir })),
      ...(pendingChown && { chown: chownCommand(pendingChown) }),
    });
    return;
  }
  const done = isDryRun ? "would restore" : "restored";
  io.out.write(
    `${done} ${members.length} ${members.length === 1 ? "member" : "members"} of the new cluster ${hex(clusterId)}:\n`,
  );
  const rows = members.map(({ id, dataDir, peerUrls }) => [hex(id), terminalText(`${dataDir}  ${peerUrls.join(",")}`)]);
  io.out.write(`${alignColumns(rows)}revision ${revision}: ${bump.reason}\n`);
  if (isDryRun) return;
  io.out.write("Move each directory to its machine, and start etcd on it with the name and URLs of the member.\n");
  if (pendingChown) io.out.write(chownText(pendingChown));
}

/** The token alone decides the IDs, on which scripts rely. So another run gives the same cluster another revision. */
function warnOfTypedToken({ flags, io }: CommandContext, bump: bigint): void {
  if (!flags.changed("initial-cluster-token") || flags.changed("bump-revision")) return;
  io.err.write(
    "Warning: take all directories from this one run. Those of another run with this token would join them with different data. " +
      `To run this command on each machine, add --bump-revision ${bump} on all of them.\n`,
  );
}

function planFor(context: CommandContext, source: RestoreSource): ClusterPlan & { reportMembers(): void } {
  const { initialCluster, origin, warn } = chooseMembers(context, source.file);
  return {
    ...{ snapshotName: source.name, chosen: source.chosen, initialCluster },
    ...{ initialClusterToken: chosenToken(context), bump: chosenBump(context, source) },
    dropsAlarms: context.flags.bool("drop-alarms"),
    reportMembers() {
      if (origin !== "the flags") context.io.err.write(`The members come from ${origin}.\n`);
      warn();
    },
  };
}

/** Reads the source for --print-commands. A snapshot file need not be on the machine that prints them. */
async function examine(context: CommandContext, name: string): Promise<ClusterPlan> {
  const { flags, io } = context;
  if (!isRepository(name)) {
    refuseMomentFlags(context, name);
    if (!fs.statSync(name, { throwIfNoEntry: false })?.isFile()) {
      const risk = flags.changed("bump-revision")
        ? "."
        : ", and its revision is unknown. If it comes from a restored cluster, these commands start too far ahead for a later restore: print them where the snapshot is.";
      io.err.write(`Warning: ${terminalText(name)} is not a file here, so nothing is checked${risk}\n`);
      return planFor(context, { name, file: undefined, chosen: undefined });
    }
  }
  const skipHashCheck = flags.bool("skip-hash-check");
  return withDatabase(context, name, { wrongHash: skipHashCheck ? "ignore" : "caller" }, async (file, chosen) => {
    const plan = planFor(context, { name, file, chosen });
    await checkForOtherMachines({ ...optionsOf(context, plan, file), ...firstMemberOf(plan) });
    plan.reportMembers();
    return plan;
  });
}
