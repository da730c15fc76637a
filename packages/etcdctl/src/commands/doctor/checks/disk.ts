// Checks the disks of members of etcd-ts, which report their free space.
import { humanBytes } from "@etcd-ts/cli";
import { type Disk, disksOf, diskText, isShort, shortageOf } from "../../../members/disk.ts";
import type { Finding } from "../finding.ts";
import type { Examination } from "../measurements.ts";

/** The warning begins at this multiple of the reserve, as does EtcdDiskNearlyFull in deploy/prometheus-alerts.yml. */
const WARNING_RESERVES = 3;
const HISTORY_ADVICE =
  "If the database fills the disk, run `etcdctl space recover --without-alarm`, which deletes the history";

/** Finds members that refuse writes for lack of disk space, or soon will. */
export const checkDisk = ({ members }: Examination): readonly Finding[] =>
  members.flatMap(({ name: member, metrics }): Finding[] => {
    const found = (severity: Finding["severity"], { metric }: Disk, text: string): Finding[] => [
      { step: "disk space", severity, member, text, source: `metrics page: ${metric}`, next: "df -h", nextOn: member },
    ];
    const disks = disksOf(metrics?.last);
    const short = disks.find(isShort);
    if (short) {
      const { text, canShrinkEnough } = shortageOf("it", short, disks);
      return found("problem", short, canShrinkEnough ? `${text}. ${HISTORY_ADVICE}` : text);
    }
    const tight = disks.find(({ freeBytes, reserveBytes }) => freeBytes < WARNING_RESERVES * reserveBytes);
    if (tight) {
      return found(
        "problem",
        tight,
        `${diskText(tight)}: below ${humanBytes(tight.reserveBytes)}, it will refuse writes`,
      );
    }
    const disk = disks.find(({ holds }) => holds === "database");
    // The leader's database is stored beside the file, and converted once that is deleted.
    if (!disk || disk.freeBytes >= disk.fileBytes) return [];
    const text = `${diskText(disk)} beside a file of ${humanBytes(disk.fileBytes)}`;
    return disk.freeBytes < disk.fileBytes / 2
      ? found("problem", disk, `${text}: a defragmentation may not fit`)
      : found("notice", disk, `${text}: if the member falls behind, the leader's database may not fit`);
  });
