// `snapshot restore --all`: restores a whole cluster, or prints the command for each machine.
import fs from "node:fs";
import { alignColumns, badArgs, isRepository, shellCommand, terminalText } from "@etcd-ts/cli";
import { type JobOptions, parseInitialCluster, restoreCluster } from "@etcd-ts/server/storage";
import { chosenBackend } from "../../backend-flag.ts";
import { chownCommand, chownText } from "../../chown-advice.ts";
import type { CommandContext } from "../../context.ts";
import { asOperand, hex, isJson, printJson } from "../../print.ts";
import type { Chosen } from "../../repository/moment.ts";
import { runJob } from "../../run-job.ts";
import { refuseMomentFlags, withDatabase } from "../../snapshot-input.ts";
import { reportSize } from "./restore-size.ts";
import { warnOfAlarms, warnOfStaleCaches } from "./restore-warning.ts";

/** Flags that describe a single member. */
const MEMBER_FLAGS = ["name", "initial-advertise-peer-urls"];
const WEEK_MS = 7 * 24 * 3_600_000;
/** More than a cluster writes in a week at 1500 revisions per second; recommended by etcd's documentation. */
const BUMP_PER_WEEK = 1_000_000_000n;

export async function restoreAll(context: CommandContext, snapshotName: string): Promise<void> {
  const { flags, io, logger } = context;
  for (const name of MEMBER_FLAGS)
    if (flags.changed(name)) throw badArgs(`--${name} applies to a single member and cannot be used with --all`);
  if (!flags.changed("initial-cluster")) throw badArgs("--all requires --initial-cluster NAME=URL,...");
  const initialClusterToken = flags.changed("initial-cluster-token")
    ? flags.string("initial-cluster-token")
    : `restored-${new Date().toISOString().replace(/[-:]|\.\d+/g, "")}-${crypto.randomUUID().slice(0, 8)}`;
  if (flags.bool("print-commands")) {
    // Every machine must restore the same revision, even if the repository grows meanwhile.
    const chosen = isRepository(snapshotName)
      ? await withDatabase(context, snapshotName, { wrongHash: "ignore" }, (_file, moment) => moment)
      : void refuseMomentFlags(context, snapshotName);
    printCommands(context, snapshotName, {
      bump: chosenBump(context, snapshotName, chosen),
      initialClusterToken,
      chosen,
    });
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
      const bump = chosenBump(context, snapshotName, chosen);
      const bumping = { bumpRevision: bump.amount, markCompacted: bump.amount > 0n };
      const restore = (job: JobOptions) =>
        restoreCluster({ ...job, ...options, ...bumping, snapshotPath, snapshotName });
      const restored = await runJob(context, restore);
      if (bump.amount === 0n) await warnOfStaleCaches(context, snapshotPath);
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
  io.out.write(`${done} ${members.length} members of the new cluster ${hex(clusterId)}:\n`);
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

function chosenBump({ flags }: CommandContext, snapshotName: string, chosen: Chosen | undefined): Bump {
  if (flags.changed("bump-revision")) {
    const amount = flags.bigint("bump-revision");
    return { amount, reason: amount > 0n ? `${amount} above the snapshot` : "the same as in the snapshot" };
  }
  const modifiedMs =
    chosen?.timeMs ??
    (snapshotName === "-" ? undefined : fs.statSync(snapshotName, { throwIfNoEntry: false })?.mtimeMs);
  const weeks = Math.max(1, Math.ceil((Date.now() - (modifiedMs ?? Date.now())) / WEEK_MS));
  const amount = BigInt(weeks) * BUMP_PER_WEEK;
  const time = weeks === 1 ? "a week" : `${weeks} weeks`;
  return {
    amount,
    reason:
      `${amount} above the snapshot. This covers ${time} at 1500 writes per second,\n` +
      "so that watchers and caches, such as those of Kubernetes, never see the revision decrease.",
  };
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
  if (snapshotName === "-")
    throw badArgs("--print-commands requires a snapshot file, because each machine needs a copy");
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
      ...(chosen ? [`--to-revision=${chosen.revision}`, `--chain=${chosen.chain}`] : []),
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
