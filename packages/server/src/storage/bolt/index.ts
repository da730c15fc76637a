/** bbolt files: reads etcd's `.db` by page and writes it in one pass. */
export { BoltError } from "./format.ts";
export { summarize } from "./hash.ts";
export { type BoltExport, type ExportOptions, exportBolt } from "./image-jobs.ts";
export { openBolt } from "./reader.ts";
export { BoltWriter } from "./writer.ts";
