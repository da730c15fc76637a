/**
 * The backup repository: base snapshots, and the changes after them, in a directory or an S3 bucket. etcdctl writes it
 * and etcdutl reads it. docs/reference/backup-format.md describes the format.
 */
export { type Base, type Catalog, type Chain, readCatalog, type Span, type WriterState } from "./catalog.ts";
export { addChange, addLeases, type Change, type LeaseRecord, type Recorded } from "./content.ts";
export { type Checkpoint, decodeFrames, encodeFrame, type Frame, type FrameHeader } from "./frame.ts";
export { newestChainProblem, snapshotProblem } from "./losses.ts";
export { chooseMoment, type Moment, wantedMoment } from "./moment.ts";
export {
  baseName,
  type Coverage,
  chainFolder,
  parseName,
  prunedName,
  type Segment,
  segmentName,
  WRITERS,
  writerName,
} from "./names.ts";
export { RepositoryError, UnusableObjectError } from "./store/object-store.ts";
export { lastMomentText, readBase, readFrames, readRecorded } from "./read.ts";
export { Repository } from "./repository.ts";
export { parseSpan, parseTime, timeText, zoneText } from "./time.ts";
