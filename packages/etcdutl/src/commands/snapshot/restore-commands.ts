// The restore command for each machine of a cluster. They share one token and one revision.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { badArgs, terminalText } from "@etcd-ts/cli";
import { parseInitialCluster, type RestoreOptions, restoreSnapshot } from "@etcd-ts/server/storage";
import { SnapshotFacts } from "@etcd-ts/server/tools";
import { chosenBackend } from "../../backend-flag.ts";
import type { CommandContext } from "../../context.ts";
import type { Chosen } from "../../repository/moment.ts";
import { restoreCommandLine } from "../../restore-command.ts";
import { skipsHashCheck } from "../../snapshot-input.ts";
import type { Bump } from "./restore-revision.ts";

export interface ClusterPlan {
  readonly snapshotName: string;
  readonly chosen: Chosen | undefined;
  readonly initialCluster: string;
  readonly initialClusterToken: string;
  readonly bump: Bump;
  readonly dropsAlarms: boolean;
  /** Set if the commands replace members in place. */
  readonly snapshotRevision?: number;
}

const PASSED = ["wal-dir", "backend", "compact", "quota-backend-bytes", "skip-hash-check", "identity", "s3-endpoint"];

export const chosenToken = ({ flags }: CommandContext): string =>
  flags.changed("initial-cluster-token")
    ? flags.string("initial-cluster-token")
    : `restored-${new Date().toISOString().replace(/[-:]|\.\d+/g, "")}-${crypto.randomUUID().slice(0, 8)}`;

const GENERATED_TOKEN = /^restored-\d{8}T\d{6}Z-[0-9a-f]{8}/;

/** Returns whether the token is one that no cluster had before its commands were printed. */
export const isGenerated = (token: string): boolean => GENERATED_TOKEN.test(token);

/** Returns whether the command line alone decides the IDs and the revision, so that it gives equal results on all machines. */
export const isAgreed = ({ flags }: CommandContext): boolean =>
  flags.changed("initial-cluster-token") && flags.changed("bump-revision");

/** Members with one token form one cluster, even if their revisions differ. So each revision needs its own token. */
function printedToken(context: CommandContext, { initialCluster, initialClusterToken, bump }: ClusterPlan): string {
  const keepsIds = isAgreed(context) || parseInitialCluster(initialCluster).size === 1;
  return keepsIds ? initialClusterToken : `${initialClusterToken}-${bump.amount}`;
}

/** Returns the options for a restore that prints its own result, which the log lines would bury. */
export function optionsOf(context: CommandContext, plan: ClusterPlan, snapshotPath: string) {
  const { flags, logger } = context;
  const { snapshotName, initialCluster, initialClusterToken, bump } = plan;
  return {
    ...{ snapshotName, snapshotPath, initialCluster, initialClusterToken },
    bumpRevision: bump.amount,
    markCompacted: bump.amount > 0n,
    dataDir: flags.string("data-dir"),
    skipHashCheck: skipsHashCheck(context, snapshotName, snapshotPath),
    initialMemoryMapSize: flags.bigint("initial-memory-map-size"),
    backend: chosenBackend(context),
    compacts: flags.bool("compact"),
    dropsAlarms: plan.dropsAlarms,
    logger: { ...logger, info: () => {} },
    isDryRun: flags.bool("dry-run"),
    facts: new SnapshotFacts(),
  } satisfies Partial<RestoreOptions>;
}

export function firstMemberOf({ initialCluster }: ClusterPlan): { name: string; initialAdvertisePeerUrls: string } {
  const [[name, peerUrls] = ["", []]] = parseInitialCluster(initialCluster);
  return { name, initialAdvertisePeerUrls: peerUrls.join() };
}

/** Checks only the snapshot and the members, because the directories and disks are those of other machines. */
export const checkForOtherMachines = (options: Omit<RestoreOptions, "walDir">): ReturnType<typeof restoreSnapshot> =>
  restoreSnapshot({
    ...options,
    isDryRun: true,
    dataDir: path.join(os.tmpdir(), crypto.randomUUID()),
    walDir: "",
    freeBytes: () => Number.POSITIVE_INFINITY,
  });

export function requireSnapshotFile(snapshotName: string): void {
  const isStream =
    /^\/dev\/(?:fd\/|stdin$)/.test(snapshotName) || (fs.existsSync(snapshotName) && fs.statSync(snapshotName).isFIFO());
  if (snapshotName !== "-" && !isStream) return;
  throw badArgs(
    "the command for each machine requires a snapshot file, because each machine needs a copy: write the input to a file first",
  );
}

/**
 * Returns a shell script of comments and one command for each member. Without our own flags, the commands also work with
 * etcdutl 3.5 and 3.6.
 */
export function commandsFor(
  context: CommandContext,
  plan: ClusterPlan,
): { readonly text: string; readonly json: object } {
  const { flags } = context;
  const { bump, initialCluster, snapshotRevision } = plan;
  const initialClusterToken = printedToken(context, plan);
  const replaces = snapshotRevision !== undefined;
  const passed = [...PASSED, ...(replaces ? ["timeout"] : [])].filter((flag) => flags.changed(flag));
  const commands = [...parseInitialCluster(initialCluster)].map(([name, peerUrls]) => ({
    name,
    command: restoreCommandLine(plan.snapshotName, {
      "data-dir": [flags.string("data-dir")],
      replace: replaces || undefined,
      name: [name],
      "initial-advertise-peer-urls": [peerUrls.join()],
      "initial-cluster": [initialCluster],
      "initial-cluster-token": [initialClusterToken],
      "bump-revision": bump.amount > 0n || replaces ? [String(bump.amount)] : undefined,
      "mark-compacted": bump.amount > 0n || undefined,
      ...(replaces && { "snapshot-revision": [String(snapshotRevision)], yes: flags.bool("yes") || undefined }),
      "drop-alarms":
        plan.dropsAlarms || (replaces && flags.changed("drop-alarms") ? flags.text("drop-alarms") : undefined),
      ...plan.chosen?.selection,
      ...Object.fromEntries(passed.map((flag) => [flag, flags.text(flag)])),
    }),
  }));
  const lines = commands.map(({ name, command }) => `\n# on the machine of ${terminalText(name)}:\n${command}\n`);
  return {
    text: `# The new revision is ${bump.reason.replace("\n", "\n# ")}\n${lines.join("")}`,
    json: { initialClusterToken, bumpRevision: Number(bump.amount), commands },
  };
}
