/** `check v2store`: finds data of the v2 API in a stopped member. Such data prevents etcd 3.6 from starting. */
import type { Logger } from "../../lib/log.ts";
import { systemClock } from "../../lib/clock.ts";
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { type Entry, EntryType } from "../../pb/raftpb.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { decodeV2Store, hasV2UserData } from "../schema/index.ts";
import { SnapStore } from "../snap/index.ts";
import { readWal, validSnapshots, WalError } from "../wal/index.ts";
import { decodeV2Request, isMemberAttribute } from "./backup.ts";
import { OfflineError, offlineErrorText } from "../convert/errors.ts";
import type { MemberDirs } from "../convert/member-dir.ts";

/** Checks the newest snapshot and the log entries after it. */
export async function findV2Content(options: MemberDirs & { readonly logger: Logger }) {
  const { snapDir, walDir } = dataDirPaths(options.dataDir, options.walDir);
  try {
    const recorded = await validSnapshots(walDir);
    const { logger } = options;
    const snaps = new SnapStore({ dir: snapDir, clock: systemClock, logger, isReadOnly: true });
    const snapshot = await snaps.loadNewestAvailable(recorded);
    const { entries } = await readWal(walDir, snapshot?.metadata ?? { index: 0, term: 0 });
    return {
      isInStore: snapshot?.data !== undefined && hasV2UserData(decodeV2Store(snapshot.data)),
      isInLog: entries.some(isClientV2Request),
    };
  } catch (error) {
    const isAbsent = error instanceof WalError && error.kind === "notFound";
    // The member has never been started.
    if (isAbsent && error.cause === undefined) return { isInStore: false, isInLog: false };
    const text = offlineErrorText(isAbsent ? error.cause : error, { call: "open", path: walDir });
    throw new OfflineError(text, { cause: error });
  }
}

/** Detects a client's v2 request. etcd 3.5 itself uses v2 for member attributes and the cluster version. */
function isClientV2Request({ type, data }: Entry): boolean {
  if (type !== EntryType.EntryNormal || !data || data.length === 0) return false;
  const request = decodeV2Request(data) ?? InternalRaftRequest.decode(data).v2;
  if (!request || isMemberAttribute(request)) return false;
  return request.method !== "PUT" || request.path !== "/0/version";
}
