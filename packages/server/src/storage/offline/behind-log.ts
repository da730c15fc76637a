/** Tells the operator when a member's database lacks writes that its log has, as it does after a crash. */
import path from "node:path";
import type { Logger } from "../../lib/log.ts";
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { type Entry, EntryType } from "../../pb/raftpb.ts";
import { realPath } from "../file-system.ts";
import { readWal, validSnapshots } from "../wal/index.ts";
import { decodeV2Request } from "./backup.ts";
import { indexOfDatabase } from "./member-dir.ts";

/** Logs a warning if `file` is the database of a member whose log, in `member/wal`, has later requests. */
export async function warnIfBehindLog(file: string, logger: Logger): Promise<void> {
  const real = realPath(file);
  if (!/^db(?:\.lmdb)?$/.test(path.basename(real)) || path.basename(path.dirname(real)) !== "snap") return;
  const index = indexOfDatabase(real);
  if (index === undefined) return;
  const walDir = path.join(real, "..", "..", "wal");
  let logIndex: number;
  try {
    const start = (await validSnapshots(walDir)).at(-1) ?? { index: 0, term: 0 };
    const { entries } = await readWal(walDir, start);
    logIndex = entries.findLast(isRequest)?.index ?? start.index;
  } catch {
    // The log is elsewhere, or damaged, which `verify` reports.
    return;
  }
  if (logIndex <= index) return;
  logger.warn(
    "the log is newer than this database: its last writes are missing here. To get them, start and stop the member; " +
      "add --force-new-cluster if its cluster is lost",
    { path: file, index, "wal-dir": walDir, "wal-index": logIndex },
  );
}

/** Returns whether an entry is a client's request; those of the members themselves change no data. */
function isRequest({ type, data }: Entry): boolean {
  if (type !== EntryType.EntryNormal || !data || data.length === 0 || decodeV2Request(data)) return false;
  const { v2, clusterMemberAttrSet, clusterVersionSet, alarm, authenticate } = InternalRaftRequest.decode(data);
  return !(v2 ?? clusterMemberAttrSet ?? clusterVersionSet ?? alarm ?? authenticate);
}
