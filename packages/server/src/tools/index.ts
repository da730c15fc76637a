/** tools: what etcdutl needs of storage beyond its published exports. This entry is not published. */
export {
  type CheckedSnapshot,
  checkReplacement,
  checkSnapshot,
  countCurrentKeys,
  type PendingCount,
  readFact,
  SnapshotFacts,
  startKeyCount,
  formerHashKv,
  findOldMember,
  membersOfFiles,
  inspectWith,
  isKeptFolder,
  isMemberFolder,
  KEPT_PREFIX,
  refuseKeptFolder,
  REBUILD_FROM_LOG,
  type Replaced,
  RestoreRefusal,
  replaceMember,
  requireStopped,
  logShortage,
  serviceOwner,
  UnmovableError,
  TruncatedFileError,
} from "../storage/internal.ts";
export { membersOfDataDir, membersOfSnapshot } from "../storage/internal.ts";
export { findV2Keys, type Preparation, prepareForVersion, v2KeysText } from "../storage/internal.ts";
export { bytesOnDisk, dispensableFiles, kindOfFile, NoSpaceError, verifyBareDir } from "../storage/internal.ts";
export { isTombstoneRow, mainOfRow, PlacedRows, type PlaceList, positionOfRow, subOfRow } from "../storage/internal.ts";
export {
  type Access,
  accessOf,
  closedBelowText,
  findTear,
  hasTwoCommits,
  type Tear,
  WrongLevelError,
} from "../storage/internal.ts";
export {
  isAboutDamage,
  locateMember,
  type MemberFiles,
  pathExists,
  pathWithin,
} from "../storage/internal.ts";
export {
  dataDirsNear,
  findRunningMembers,
  laterDataDirsBelow,
  type RunningMember,
  segmentsIn,
} from "../storage/internal.ts";
