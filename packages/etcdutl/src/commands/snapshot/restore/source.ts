// Reads the facts that the plan needs, and turns the plan into the options of the storage.
import fs from "node:fs";
import { badArgs, ERROR, ExitError, isBucketAddress } from "@etcd-ts/cli";
import {
  damageAsError,
  identifyDatabase,
  isAboutDamage,
  isAsNew,
  membersOfSnapshot,
  openStore,
  readFact,
  type RestoreOptions,
  shortLeasesOf,
  SnapshotFacts,
  startOfValue,
} from "@etcd-ts/server/storage";
import { revisionOf } from "../../../database.ts";
import type { Chosen } from "../../../repository/moment.ts";
import { generateToken, type OldData } from "./old-data.ts";
import { isPrintedCommand, type Options, type RestoreContext } from "./options.ts";
import { type Facts, type Plan, planRestore } from "./plan.ts";
import { newRevision } from "./revision.ts";

export interface Source {
  /** The database; absent if it is not on this machine. */
  readonly file?: string;
  readonly point?: Chosen | undefined;
  readonly old?: OldData | undefined;
}

/** All that is needed to execute or print a plan. */
export type Restore = RestoreContext & Required<Source> & { readonly plan: Plan };

export function readFacts({ snapshotName: name }: Options, { file, point, old }: Source): Facts {
  const nowMs = Date.now();
  const isStream = name === "-" || isBucketAddress(name);
  const takenMs = point?.timeMs ?? (isStream ? nowMs : fs.statSync(name, { throwIfNoEntry: false })?.mtimeMs);
  return {
    // If the read fails, so does the restore, which reports a wrong hash first.
    revision: file === undefined ? 0 : (revisionOf(file) ?? 0),
    snapshotMembers: file === undefined ? [] : membersOfSnapshot(file),
    takenMs: takenMs ?? nowMs,
    highest: Math.max(point?.highestRevision ?? 0, old?.revision ?? 0, old?.keptRevision ?? 0),
    old,
    nowMs,
    newToken: generateToken(),
  };
}

function requireReadable(file: string, { skipHashCheck }: Options): void {
  const { kind } = identifyDatabase(file, { acceptsDamagedHash: skipHashCheck });
  try {
    using store = openStore(file, kind);
    for (const rows = store.cursor("members"); rows.next(););
  } catch (error) {
    throw isAboutDamage(error) ? damageAsError(file, (error as Error).cause ?? error) : error;
  }
}

/** The oldest rows of a store of Kubernetes are the objects that it creates at its first start. */
const ROWS_EXAMINED = 10_000;
/** Kubernetes marks an object within this many of its first bytes. */
const MARK_BYTES_MAX = 8;

function valueStartOf(head: Uint8Array): Uint8Array {
  try {
    return startOfValue(head);
  } catch {
    // The head may end inside the key, and a damaged row is for the restore to report.
    return new Uint8Array(0);
  }
}

/** Returns false for a file that cannot be read, which is for the restore to report. */
export async function isOfKubernetes(file: string): Promise<boolean> {
  const { isKubernetesValue } = await import("@etcd-ts/kubernetes");
  const hasObject = readFact(file, (store) => {
    const rows = store.cursor("key", { needsOnlyHeads: true });
    for (let count = 0; count < ROWS_EXAMINED && rows.next(); count++) {
      // A long key leaves no room for the value in the head of its row.
      if (valueStartOf(rows.value).length < MARK_BYTES_MAX) rows.readWhole();
      if (isKubernetesValue(valueStartOf(rows.value))) return true;
    }
    return false;
  });
  return hasObject ?? false;
}

/** Reads the facts that only some plans depend on. */
async function readContent(options: Options, { file, old }: Source): Promise<Partial<Facts>> {
  const { mode, bumpRevision } = options;
  if (file === undefined || isPrintedCommand(options)) return {};
  if (mode === "single") return bumpRevision === undefined ? { isOfKubernetes: await isOfKubernetes(file) } : {};
  if (!old || !readFact(file, (store) => shortLeasesOf(store).size > 0)) return {};
  return { isAsNewAsOld: await isAsNew(file, old.servedFiles) };
}

/** A repository tells which revisions clients have seen since the restore point, even if the old data is gone. */
function refuseLowBump(options: Options, { bump, members, local, printsCommands }: Plan, point: Chosen): void {
  // The backup may follow the members that this same restore has been run for already.
  const isOneOfSeveral = members.urlsByName.size > 1 && local !== undefined && !printsCommands;
  const seen = Math.max(...(isOneOfSeveral ? point.laterEnds.slice(0, 1) : point.laterEnds));
  const start = BigInt(point.revision) + bump.value;
  if (bump.value === 0n || start >= seen) return;

  const { amount } = newRevision({ ...readFacts(options, { point }), revision: point.revision });
  throw new ExitError(
    ERROR,
    `--bump-revision ${bump.value} leads to revision ${start}, below the revision ${seen} that the backup has recorded, ` +
      `so clients would miss changes: use --bump-revision ${amount} for all members`,
  );
}

export async function planFor(options: Options, source: Source): Promise<Plan> {
  const content = await readContent(options, source);
  // Most plans of a single restore need nothing else from the snapshot, whose hash is not checked yet.
  const needsSource = options.mode !== "single" || content.isOfKubernetes;
  const plan = planRestore(options, { ...readFacts(options, needsSource ? source : {}), ...content });
  if (plan?.dropsShortLeases.value && plan.bump.value === 0n)
    throw badArgs("--drop-short-leases requires --bump-revision, or clients would not notice that keys are gone");
  if (plan && source.point) refuseLowBump(options, plan, source.point);
  if (plan) return plan;
  // A file that is no whole snapshot has a more exact error.
  if (source.file !== undefined) requireReadable(source.file, options);
  const flag = options.isForAll ? "--all" : "--replace";
  throw badArgs(`${flag} requires --initial-cluster NAME=URL,..., because no members can be read from the snapshot`);
}

export type Storage = RestoreOptions & { readonly facts: SnapshotFacts };

/** Without a member of this machine, the options are those of the first member. */
export function storageOptions(restore: Restore): Storage {
  const { options, plan, file, point, logger } = restore;
  // The hash of a temporary copy was checked while that was written.
  const isChecked =
    file !== options.snapshotName &&
    !point &&
    identifyDatabase(file, { acceptsDamagedHash: options.skipHashCheck }).hasHash;
  const [[firstName, firstUrls] = ["", []]] = plan.local ? [] : plan.members.urlsByName;
  return {
    snapshotPath: file,
    snapshotName: options.snapshotName,
    backend: options.backend,
    compacts: options.compacts,
    initialMemoryMapSize: options.initialMemoryMapSize,
    isDryRun: options.isDryRun,
    dataDir: options.dataDir,
    walDir: options.walDir ?? "",
    name: plan.local?.name.value ?? firstName,
    initialAdvertisePeerUrls: plan.local?.peerUrls.value ?? firstUrls.join(),
    initialCluster: plan.members.value,
    initialClusterToken: plan.token.value,
    bumpRevision: plan.bump.value,
    markCompacted: plan.bump.value > 0n,
    dropsAlarms: plan.dropsAlarms.value,
    dropsShortLeases: plan.dropsShortLeases.value,
    skipHashCheck: options.skipHashCheck || isChecked,
    // --all and --replace print their own result, which the log lines would bury.
    logger: plan.mode === "single" ? logger : { ...logger, info: () => {} },
    facts: restore.io.snapshotFacts ?? new SnapshotFacts(),
  };
}
