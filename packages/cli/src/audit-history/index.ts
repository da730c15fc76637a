/** `history --audit`: finds who made a change in the members' audit logs. */
export type { AuditLine } from "../audit/index.ts";
export { Authors, type KeyChange, readAuthors } from "./authors.ts";
export { splitAuditFiles } from "./files.ts";
