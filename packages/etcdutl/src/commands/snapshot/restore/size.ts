// Compares the size of a restored or converted database with the quota, and with its disk.
import { DEFAULT_QUOTA_BYTES, humanBytes, percent, report, sentence, warning } from "@etcd-ts/cli";
import { logShortage, serviceOwner } from "@etcd-ts/server/storage";
import type { CommandContext, ToolIo } from "../../../context.ts";
import type { Chosen } from "../../../repository/moment.ts";
import type { Restore } from "./source.ts";

/** A restore usually leaves out the history, which grows back, so half of the quota is near already. */
const NEAR_SHARE = 0.5;

interface Size {
  readonly dbSize: number;
  /** The value of --quota-backend-bytes; 0 without that flag. */
  readonly quotaBytes: number;
  readonly point?: Chosen | undefined;
  /** Whether --compact would make it smaller. */
  readonly hasHistory: boolean;
  readonly stage: "saved" | "planned" | "asked" | "written";
  readonly kind?: "restored" | "converted";
}

/** Warns if the size exceeds the quota. Otherwise, shows it in a dry run, or if it is near. */
export function compareWithQuota(io: ToolIo, given: Size): void {
  const { dbSize, quotaBytes, point, hasHistory, stage, kind = "restored" } = given;
  const bytes = quotaBytes || point?.quotaBytes || DEFAULT_QUOTA_BYTES;
  const name = quotaBytes ? "the quota" : point?.quotaBytes ? "the cluster's quota" : "etcd's default quota";
  const quota = { bytes, text: `${name} of ${humanBytes(bytes)}` };
  const size = `the ${kind} database ${stage === "written" ? "takes" : "will take"} ${humanBytes(dbSize)}`;
  if (quota.bytes > 0 && dbSize >= quota.bytes) {
    const remedy = hasHistory ? "Add --compact to leave out the history, or start" : "Start";
    report(
      io.err,
      warning(
        `${size}, more than ${quota.text}. With that quota, the member refuses writes (NOSPACE). ` +
          `${remedy} all members with a larger --quota-backend-bytes.`,
      ),
    );
    return;
  }

  const isNear = quota.bytes > 0 && dbSize >= quota.bytes * NEAR_SHARE;
  const showsSize = isNear || stage === "planned" || stage === "saved";
  const showsQuota = isNear || (quota.bytes > 0 && stage === "planned");
  const share = showsQuota ? `, ${percent(dbSize, quota.bytes)} of ${quota.text}` : "";
  report(io.err, showsSize && sentence(`${size.replace(/^t/, "T")}${share}.`));
}

/** For `snapshot save`. */
export function reportSize({ io, flags }: CommandContext, dbSize: number, point: Chosen | undefined): void {
  const quotaBytes = flags.number("quota-backend-bytes");
  compareWithQuota(io, { dbSize, quotaBytes, point, hasHistory: !flags.bool("compact"), stage: "saved" });
}

interface NewDirectory {
  readonly dataDir: string;
  readonly walDir?: string;
  readonly backend: string;
  readonly dbSize: number;
}

/** Only a warning, because a new directory may be copied elsewhere. */
export function warnOfLogRoom(
  { io, options, file }: Restore,
  { dataDir, walDir = dataDir, backend, dbSize }: NewDirectory,
): void {
  if (backend === "lmdb") return;
  const shortage = logShortage({
    dataDir,
    walDir,
    owner: serviceOwner(dataDir),
    writtenBytes: options.isDryRun ? dbSize : 0,
    isDryRun: options.isDryRun,
    leaving: file === options.snapshotName ? [] : [file],
  });
  if (shortage) report(io.err, warning(`${shortage.text}. Free that space before you start etcd here.`));
}
