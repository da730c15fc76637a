// `snapshot restore --all`: restores a whole cluster, or prints the command for each machine.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { alignColumns, badArgs, isRepository, shellCommand, terminalText } from "@etcd-ts/cli";
import { type JobOptions, parseInitialCluster, restoreCluster, restoreSnapshot } from "@etcd-ts/server/storage";
import { chosenBackend } from "../../backend-flag.ts";
import { chownCommand, chownText } from "../../chown-advice.ts";
import type { CommandContext } from "../../context.ts";
import { asOperand, hex, isJson, printJson } from "../../print.ts";
import type { Chosen } from "../../repository/moment.ts";
import { runJob } from "../../run-job.ts";
import { refuseMomentFlags, withDatabase } from "../../snapshot-input.ts";
import { newRevisionFor, type RestoreSource } from "./restore-revision.ts";
import { reportSize } from "./restore-size.ts";
import { warnOfAlarms, warnOfStaleCaches } from "./restore-warning.ts";

/** Flags that describe a single member. */
const MEMBER_FLAGS = ["name", "initial-advertise-peer-urls"];

export async function restoreAll(context: CommandContext, snapshotName: string): Promise<void> {
  const { flags, io, logger } = context;
  for (const name of MEMBER_FLAGS)
    if (flags.changed(name)) throw badArgs(`--${name} applies to a single member and cannot be used with --all`);
  if (!flags.changed("initial-cluster")) throw badArgs("--all requires --initial-cluster NAME=URL,...");
  const initialClusterToken = flags.changed("initial-cluster-token")
    ? flags.string("initial-cluster-token")
    : `restored-${new Date().toISOString().replace(/[-:]|\.\d+/g, "")}-${crypto.randomUUID().slice(0, 8)}`;
  if (flags.bool("print-commands")) {
    if (snapshotName === "-")
      throw badArgs("--print-commands requires a snapshot file, because each machine needs a copy");
    printCommands(context, snapshotName, { ...(await examine(context, snapshotName)), initialClusterToken });
    return;
  }
  if (flags.changed("wal-dir")) throw badArgs("--wal-dir can be used with --all only together with --print-commands");
  const options = {
    dataDir: flags.string("data-dir"),
    initialCluster: flags.string("initial-cluster"),
    initialClusterToken,
    skipHashCheck: flags.bool("skip-hash-check"),
    initialMemoryMapSize: flags.bigint("initial-memory-map-size"),
    backend: chosenBackend(context),
    compacts: flags.bool("compact"),
    // Drop the info lines of each member, which would bury the result.
    logger: { ...logger, info: () => {} },
    isDryRun: flags.bool("dry-run"),
  };
  const { clusterId, revision, backend, dbSize, members, pendingChown, bump } = await withDatabase(
    context,
    snapshotName,
    { dataDir: options.dataDir, wrongHash: options.skipHashCheck ? "ignore" : "caller" },
    async (snapshotPath, chosen) => {
      const bump = chosenBump(context, { name: snapshotName, file: snapshotPath, chosen });
      const bumping = { bumpRevision: bump.amount, markCompacted: bump.amount > 0n };
      const restore = (job: JobOptions) =>
        restoreCluster({ ...job, ...options, ...bumping, snapshotPath, snapshotName });
      const restored = await runJob(context, restore);
      if (bump.amount === 0n) await warnOfStaleCaches(context, { name: snapshotName, file: snapshotPath, chosen });
      if (!chosen) warnOfAlarms(context, restored.alarms);
      reportSize(context, restored.dbSize, chosen);
      return { ...restored, bump };
    },
  );
  if (isJson(context)) {
    printJson(context, {
      ...(options.isDryRun ? { dryRun: true } : {}),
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
  const done = options.isDryRun ? "would restore" : "restored";
  io.out.write(
    `${done} ${members.length} ${members.length === 1 ? "member" : "members"} of the new cluster ${hex(clusterId)}:\n`,
  );
  const rows = members.map(({ id, dataDir, peerUrls }) => [hex(id), terminalText(`${dataDir}  ${peerUrls.join(",")}`)]);
  io.out.write(`${alignColumns(rows)}revision ${revision}: ${bump.reason}\n`);
  if (options.isDryRun) return;
  io.out.write("Move each directory to its machine, and start etcd on it with the name and URLs of the member.\n");
  if (pendingChown) io.out.write(chownText(pendingChown));
}

interface Bump {
  readonly amount: bigint;
  /** Explains the amount. */
  readonly reason: string;
}

function chosenBump({ flags }: CommandContext, source: RestoreSource): Bump {
  if (flags.changed("bump-revision")) {
    const amount = flags.bigint("bump-revision");
    return { amount, reason: amount > 0n ? `${amount} above the snapshot` : "the same as in the snapshot" };
  }
  const { amount, aheadUntilMs } = newRevisionFor(source);
  if (aheadUntilMs === undefined) {
    const reason =
      "The revision follows the clock,\nso it is above those of earlier restores, except one that was set ahead of the clock.";
    return { amount, reason: `${amount} above the snapshot. ${reason}` };
  }
  // A date has at most four digits for the year.
  const until = new Date(Math.min(aheadUntilMs + 60_000, Date.UTC(9999, 0)))
    .toISOString()
    .slice(0, 16)
    .replace("T", " ");
  return {
    amount,
    reason:
      `${amount} above the snapshot. After an earlier restore, this is ahead of the clock.\n` +
      `Until ${until} UTC, a restore from an older snapshot needs a --bump-revision that takes it higher.`,
  };
}

/** Reads the source for --print-commands. A snapshot file need not be on the machine that prints them. */
async function examine(context: CommandContext, name: string): Promise<{ bump: Bump; chosen: Chosen | undefined }> {
  const { flags, io, logger } = context;
  const found = (file?: string, chosen?: Chosen) => ({ bump: chosenBump(context, { name, file, chosen }), chosen });
  if (!isRepository(name)) {
    refuseMomentFlags(context, name);
    if (!fs.statSync(name, { throwIfNoEntry: false })?.isFile()) {
      const risk = flags.changed("bump-revision")
        ? "."
        : ", and its revision is unknown. If it comes from a restored cluster, these commands start too far ahead for a later restore: print them where the snapshot is.";
      io.err.write(`Warning: ${terminalText(name)} is not a file here, so nothing is checked${risk}\n`);
      return found();
    }
  }
  const skipHashCheck = flags.bool("skip-hash-check");
  return withDatabase(context, name, { wrongHash: skipHashCheck ? "ignore" : "caller" }, async (file, chosen) => {
    const result = found(file, chosen);
    const initialCluster = flags.string("initial-cluster");
    const [[member, peerUrls] = ["", []]] = parseInitialCluster(initialCluster);
    // The directories and disks are those of other machines, so the dry run checks only the snapshot and the members.
    await restoreSnapshot({
      ...{ snapshotPath: file, snapshotName: name, skipHashCheck, isDryRun: true, logger },
      ...{
        dataDir: path.join(os.tmpdir(), crypto.randomUUID()),
        walDir: "",
        freeBytes: () => Number.POSITIVE_INFINITY,
      },
      ...{ name: member, initialCluster, initialClusterToken: "", initialAdvertisePeerUrls: peerUrls.join(",") },
      ...{ bumpRevision: 0n, markCompacted: false, initialMemoryMapSize: 0n, backend: chosenBackend(context) },
    });
    return result;
  });
}

/**
 * Prints a shell script of comments and one command for each member. Without our own flags, the commands also work with
 * etcdutl 3.5 and 3.6.
 */
function printCommands(
  context: CommandContext,
  snapshotName: string,
  {
    bump,
    initialClusterToken,
    chosen,
  }: { readonly bump: Bump; readonly initialClusterToken: string; readonly chosen: Chosen | undefined },
): void {
  const { flags, io } = context;
  const initialCluster = flags.string("initial-cluster");
  const passed = [
    "wal-dir",
    "backend",
    "compact",
    "quota-backend-bytes",
    "skip-hash-check",
    "identity",
    "s3-endpoint",
  ].filter((name) => flags.changed(name));
  const commands = [...parseInitialCluster(initialCluster)].map(([name, peerUrls]) => ({
    name,
    command: shellCommand([
      ...["etcdutl", "snapshot", "restore", asOperand(snapshotName), "--data-dir", flags.string("data-dir")],
      ...["--name", name, "--initial-advertise-peer-urls", peerUrls.join(",")],
      ...["--initial-cluster", initialCluster, "--initial-cluster-token", initialClusterToken],
      ...(bump.amount > 0n ? ["--bump-revision", String(bump.amount), "--mark-compacted"] : []),
      ...(chosen?.selection ?? []),
      ...passed.map((flag) => `--${flag}=${flags.text(flag)}`),
    ]),
  }));
  if (isJson(context)) {
    printJson(context, { initialClusterToken, bumpRevision: Number(bump.amount), commands });
    return;
  }
  io.out.write(`# The new revision is ${bump.reason.replace("\n", "\n# ")}\n`);
  for (const { name, command } of commands) io.out.write(`\n# on the machine of ${terminalText(name)}:\n${command}\n`);
}
