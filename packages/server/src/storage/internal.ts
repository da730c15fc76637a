/** What only the server uses. `index.ts` is a public entry of the package, whose exports must stay for ever. */
export { DEFRAG_STAMP } from "./data-dir/data-dir.ts";
export { AUDIT_STATE, type Marker, type Markers, markersIn } from "./data-dir/marker.ts";
export { freeBytesOf, usedBytesOfLmdb } from "./offline/space.ts";
export { readEntriesUpTo } from "./wal/earlier-entries.ts";
export { startFindingDamage } from "./offline/verify/in-background.ts";
