/** `history --audit`: finds who made a change in the members' audit logs. */
export type { AuditLine } from "@etcd-ts/formats/audit";
export { Authors, type KeyChange, type LoggedChange, readAuthors } from "./authors.ts";
export { splitAuditFiles } from "./files.ts";
