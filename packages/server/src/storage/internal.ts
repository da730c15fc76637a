/** What only the server uses. `index.ts` is a public entry of the package, whose exports must stay for ever. */
export { DEFRAG_STAMP } from "./data-dir/data-dir.ts";
export { AUDIT_STATE, type Marker, type Markers, markersIn, PEER_RELEASES } from "./data-dir/marker.ts";
export { freeBytesOf, usedBytesOfLmdb } from "./offline/space.ts";
export { readEntriesUpTo } from "./wal/earlier-entries.ts";
export { startFindingDamage } from "./offline/verify/in-background.ts";
export { type Job, jobOf } from "./convert/job.ts";
export { keyValueProblem } from "./offline/verify/rows.ts";
export type { Row, RowCursor } from "./pages/rows.ts";
export { findRemains, type Remains } from "./remains/find.ts";
export { LogRemains } from "./remains/log.ts";
export { requireSnapshotPath, writeSnapshot } from "./remains/snapshot.ts";
export type { DatabaseRemains, RowSink, Tree } from "./remains/types.ts";
export { metaKeys } from "./schema/meta.ts";
export { nameOfRow } from "./schema/names.ts";
export { isAboutDamage } from "./convert/store.ts";
