// `snapshot restore --all`: restores a whole cluster, or prints the command for each machine.
import fs from "node:fs";
import { alignColumns, isRepository, renderReport, report, sentence, table, terminalText, warning } from "@etcd-ts/cli";
import { checkSnapshot, restoreCluster } from "@etcd-ts/server/storage";
import { chownAdvice, chownCommand } from "../../../chown-advice.ts";
import { hex, isJson, printJson } from "../../../print.ts";
import { runJob } from "../../../run-job.ts";
import { refuseMomentFlags } from "../../../snapshot-input.ts";
import { RESTART_CLIENTS } from "./advice.ts";
import { checkAdvice, checkCommand } from "./check.ts";
import { printCommands } from "./commands.ts";
import { droppedJson } from "./json.ts";
import { droppedKeysOf, leasesReport } from "./leases.ts";
import { memberJson } from "./members.ts";
import type { RestoreContext } from "./options.ts";
import { revisionLines } from "./revision.ts";
import { warnOfLogRoom } from "./size.ts";
import { planFor, type Restore, storageOptions } from "./source.ts";
import { reportContent, reportKeys, warnOfMembers } from "./warning.ts";
import { isCopiedDirectory } from "../copied-directory.ts";

export async function restoreAll(context: Restore): Promise<void> {
  const { io, plan, options } = context;
  const { isDryRun, dataDir } = options;
  const storage = storageOptions(context);
  if (plan.printsCommands) {
    const checked = await checkSnapshot(storage);
    reportMembers(context);
    const leased = await droppedKeysOf(context, storage.facts);
    io.err.write(renderReport(io.err, leasesReport(leased, true), "# "));
    printCommands(context, leased.dropped);
    // These commands are plain restores, which print no check. It is a comment, because it must wait for the start.
    return void io.err.write(renderReport(io.err, checkAdvice(context, checked), "# "));
  }

  const restored = await runJob(context, (job) => restoreCluster({ ...job, ...storage }));
  const { clusterId, revision, backend, dbSize, members, pendingChown } = restored;
  reportMembers(context);
  const leased = await droppedKeysOf(context, storage.facts);
  await reportKeys(context, context.file, storage.facts, leased.dropped);
  await reportContent(context, restored, isDryRun);
  warnOfLogRoom(context, { ...restored, dataDir });
  report(io.err, leasesReport(leased, isDryRun));
  if (isJson(context)) {
    printJson(context, {
      ...(isDryRun ? { dryRun: true } : {}),
      clusterId: hex(clusterId),
      initialClusterToken: plan.token.value,
      backend,
      revision,
      dbSize,
      bumpRevision: Number(plan.bump.value),
      ...droppedJson(leased.dropped),
      members: members.map((member) => ({ ...memberJson(member), dataDir: member.dataDir })),
      ...(pendingChown && { chown: chownCommand(pendingChown) }),
      ...(!isDryRun && { check: checkCommand(restored) }),
    });
    return report(io.err, !isDryRun && checkAdvice(context, restored));
  }
  const done = isDryRun ? "would restore" : "restored";
  report(
    io.out,
    sentence(
      `${done} ${members.length} ${members.length === 1 ? "member" : "members"} of the new cluster ${hex(clusterId)}:`,
    ),
  );
  const rows = members.map(({ id, dataDir, peerUrls }) => [hex(id), terminalText(`${dataDir}  ${peerUrls.join(",")}`)]);
  const [first, ...more] = revisionLines(plan.bump, revision);
  report(
    io.out,
    table(alignColumns(rows)),
    [`revision ${first}`, ...more].map((line) => sentence(line)),
  );
  if (isDryRun) return;
  report(
    io.out,
    sentence("Move each directory to its machine, and start etcd on it with the name and URLs of the member."),
  );
  if (pendingChown) report(io.out, chownAdvice(pendingChown));
  report(io.err, checkAdvice(context, restored), sentence(RESTART_CLIENTS));
}

function reportMembers({ io, plan }: Restore): void {
  if (plan.members.origin !== "the flags") report(io.err, sentence(`The members come from ${plan.members.origin}.`));
  warnOfMembers(io, plan.lists);
}

/** A snapshot file need not be on the machine that prints the commands. */
export const isElsewhere = (name: string): boolean =>
  !isRepository(name) && !isCopiedDirectory(name) && !fs.statSync(name, { throwIfNoEntry: false })?.isFile();

export async function printUnchecked(context: RestoreContext): Promise<void> {
  const { io, options } = context;
  refuseMomentFlags(context, options.snapshotName);
  const risk =
    options.bumpRevision === undefined
      ? ", and its revision is unknown. If it comes from a restored cluster, these commands start too far ahead for a later restore: print them where the snapshot is."
      : ".";
  report(io.err, warning(`${options.snapshotName} is not a file here, so nothing is checked${risk}`));
  printCommands({ ...context, plan: await planFor(options, {}) }, undefined);
}
