/** `history --audit`: finds who made a change in the members' audit logs. */
export type { AuditLine } from "@etcd-ts/formats/audit";
export { Authors, gapsText, type KeyChange, readAuthors } from "./authors.ts";
export { splitAuditFiles } from "./files.ts";
