// Checks the disks of members of etcd-ts, which report their free space.
import { humanBytes } from "@etcd-ts/cli";
import { diskOf, diskText, FILE_METRIC, FREE_METRIC, isNearlyFull } from "../../../cluster/disk.ts";
import type { Finding } from "../finding.ts";
import { type Examination, quotaOf } from "../measurements.ts";

/** What a full database needs while it is replaced by the leader's: docs/reference/maintenance.md. */
const QUOTAS_PER_DISK = 6;
/** The share of such a disk that small files and the file system itself leave to the database. */
const USABLE_SHARE = 0.95;

/** Finds disks that are nearly full, or too small for the quota. */
export const checkDisk = ({ members }: Examination): readonly Finding[] =>
  members.flatMap((member): Finding[] => {
    const disk = diskOf(member.metrics?.last);
    if (!disk) return [];
    const { freeBytes: free, fileBytes: file } = disk;
    const source = `metrics page: ${FREE_METRIC}, ${FILE_METRIC}`;
    const finding = { step: "disk space", member: member.name, source, next: "df -h", nextOn: member.name } as const;
    if (isNearlyFull(disk)) {
      const text = `${diskText(disk)}: a defragmentation may not fit, and the cluster refuses writes before the disk is full`;
      return [{ ...finding, cause: "space", severity: "problem", text }];
    }
    const needed = QUOTAS_PER_DISK * (quotaOf(member) ?? Number.NaN);
    if (!Number.isFinite(needed) || free + file >= needed * USABLE_SHARE) return [];
    const text = `its disk has ${humanBytes(free + file)} for the database, which needs up to ${humanBytes(needed)}, ${QUOTAS_PER_DISK} times its quota: enlarge the disk, or lower --quota-backend-bytes`;
    return [{ ...finding, severity: "notice", text }];
  });
