/** bbolt files: reads etcd's `.db` by page and writes it in one pass. */
export { BoltError } from "./format.ts";
export {
  type DatabaseSummary,
  HashRevisionError,
  hashKeyValues,
  type KeyValueHash,
  type RowSource,
  summarize,
} from "./hash.ts";
export { type ExportOptions, exportBolt } from "./image-jobs.ts";
export { type BoltFile, openBolt } from "./reader.ts";
export type { BoltExport, Row } from "./types.ts";
export { BoltWriter, type BoltSink, type BoltWriterOptions, type BucketWriter } from "./writer.ts";
