/** What `etcdutl` reads in a data directory, for a disk in memory. The real comparison gets the result. */
import { crc32 } from "node:zlib";
import type { MemberAnswer } from "@etcd-ts/cli/operations";
import { memberJson } from "../../../packages/etcdutl/src/commands/check-member.ts";
import type { ComparedLog } from "../../../packages/server/src/storage/offline/histories.ts";
import { entriesText, traceText } from "../../../packages/server/src/storage/offline/traces.ts";
import type { Verified } from "../../../packages/server/src/storage/offline/verify/index.ts";
import { type Disk, lastIndexOf, lastTermOf, provenIndexOf, replayed, writeOf } from "./member.ts";

export function memberAnswerOf(disk: Disk | undefined, isRunning: boolean): MemberAnswer {
  if (!disk) return { isRunning, members: [] };
  const members = replayed(disk, disk.commit).members.map(memberJson);
  const member = members.find(({ id }) => id === disk.memberId.toString(16));
  return { isRunning, member, revision: disk.isDamaged ? undefined : disk.db.revision, members };
}

export function traceOf(disk: Disk, isRunning: boolean, isAuthEnabled: boolean): string {
  const { db, entries, commit, memberId, clusterId, isDamaged, isFromEmpty } = disk;
  const { members, removed } = replayed(disk, commit);
  const lastIndex = lastIndexOf(disk);
  const state = isDamaged ? "damaged" : removed.includes(memberId) ? "removed" : lastIndex === 0 ? "empty" : "sound";
  const verified = {
    database: "/db",
    sizeBytes: 1000,
    consistentIndex: isDamaged ? 0 : db.index,
    memberId,
    clusterId,
    lastIndex,
    lastTerm: lastTermOf(disk),
    commit,
    judgement: isRunning ? undefined : { state },
  };

  const entryAt = (index: number) => entries[index - (entries[0]?.index ?? 0)];
  const hasUnappliedWrites = entries.some((entry) => entry.index > db.index && writeOf(entry) !== undefined);
  const rows = isDamaged ? [] : db.rows.filter(({ revision }) => revision > db.compacted);
  const log: ComparedLog = {
    firstIndex: entries[0]?.index,
    commit,
    lastIndex: entries.at(-1)?.index ?? 0,
    isFromEmpty,
    termOf: (index) => entryAt(index)?.term,
    signatureOf(index) {
      const entry = entryAt(index);
      return !entry || entry.term === 1 ? entry?.term : crc32(entry.data ?? "", entry.term);
    },
    [Symbol.dispose]() {},
  };
  const trace = traceText({
    dataDir: "",
    walDir: "",
    verified: verified as Verified,
    members,
    removed: new Set(removed),
    log,
    logAfter: isDamaged && !isFromEmpty ? (entries[0]?.index ?? Number.MAX_SAFE_INTEGER) - 1 : undefined,
    revision: isDamaged ? undefined : db.revision,
    provenIndex: provenIndexOf(disk),
    isKeyless: !isDamaged && db.revision === 1 && !hasUnappliedWrites,
    hasUnappliedWrites,
    rows: new Map(rows.map(({ revision, write }) => [revision, write])),
    alarms: db.accused === undefined ? [] : [{ alarm: "CORRUPT", memberId: db.accused }],
    isAuthEnabled: isAuthEnabled && !isDamaged,
  });
  // It has all entries, so no second read is needed.
  return (
    trace +
    entriesText(
      log,
      entries.map(({ index }) => index),
    )
  );
}
