/** The writer of a repository: follows a cluster, and applies retention and verification while it does. */
export type { Verdict } from "./housekeeper.ts";
export { type Figures, newFigures } from "./figures.ts";
export type { Cluster } from "./source.ts";
export { type Outcome, type WriterOptions, writeBackup } from "./writer.ts";
export { readAhead } from "./read-ahead.ts";
