// What both tools know of snapshot files and of the members' hosts.
export { noteIfNameIsCompressed, noteIfNameIsNotGzip } from "./compressed-name.ts";
export {
  keepEarlier,
  LINEAGE_ARGUMENT,
  type LineageReader,
  SnapshotFolder,
  type SnapshotPlace,
  type Successor,
} from "./earlier-snapshot.ts";
export { gzipHeaderOf, type Lineage, lineageText, parseLineage } from "./lineage.ts";
export { EndingHash } from "./ending-hash.ts";
export { lastCopyAdvice } from "./last-copy.ts";
export {
  COMPARE_ARGUMENT,
  ENTRIES_ARGUMENT,
  type ComparedCluster,
  type ComparedCopy,
  type ComparisonAnswer,
  JOIN_ARGUMENT,
  type SalvageAnswer,
  TRACE_ARGUMENT,
  type JoinRequest,
  type AnyMachinePlan,
  type BuiltAnswer,
  type RestoreStep,
  type SnapshotOutline,
  STEP_ARGUMENT,
  type DataSummary,
  type DefragAnswer,
  type EncryptionAnswer,
  type EncryptionGroup,
  MEMBER_STATES,
  type MemberAnswer,
  type MemberState,
  type PlanAnswer,
  RECEIVE_ARGUMENT,
  type ReplacedAnswer,
  SHA256_ARGUMENT,
  type StoppedAnswer,
} from "./host-answers.ts";
