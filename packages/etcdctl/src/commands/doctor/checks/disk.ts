// Checks the disks of members of etcd-ts, which report their free space.
import { humanBytes } from "@etcd-ts/cli";
import type { Finding } from "../finding.ts";
import { type Examination, quotaOf } from "../measurements.ts";

const FREE = "etcd_ts_disk_free_bytes";
const FILE = "etcd_ts_database_file_bytes";
/** What a full database needs while it is replaced by the leader's: docs/reference/maintenance.md. */
const QUOTAS_PER_DISK = 6;
/** The share of such a disk that small files and the file system itself leave to the database. */
const USABLE_SHARE = 0.95;

/** Finds disks that are nearly full, or too small for the quota. */
export const checkDisk = ({ members }: Examination): readonly Finding[] =>
  members.flatMap((member): Finding[] => {
    const [free, file] = [FREE, FILE].map((name) => member.metrics?.last.value(name));
    if (free === undefined || file === undefined) return [];
    const source = `metrics page: ${FREE}, ${FILE}`;
    const finding = { step: "disk space", member: member.name, source, next: "df -h", nextOn: member.name } as const;
    if (free < file / 2) {
      const text = `its disk has ${humanBytes(free)} free beside a database file of ${humanBytes(file)}: a defragmentation may not fit, and the cluster refuses writes before the disk is full`;
      return [{ ...finding, cause: "space", severity: "problem", text }];
    }
    const needed = QUOTAS_PER_DISK * (quotaOf(member) ?? Number.NaN);
    if (!Number.isFinite(needed) || free + file >= needed * USABLE_SHARE) return [];
    const text = `its disk has ${humanBytes(free + file)} for the database, which needs up to ${humanBytes(needed)}, ${QUOTAS_PER_DISK} times its quota: enlarge the disk, or lower --quota-backend-bytes`;
    return [{ ...finding, severity: "notice", text }];
  });
