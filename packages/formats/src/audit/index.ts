/** A line of the audit log, as the server writes and the tools read it: docs/reference/formats.md. */
import { terminalJson } from "../go/unsafe-text.ts";

/** Raised only by a change that a reader of the earlier version would misread; fields and operations may be added. */
export const AUDIT_VERSION = 1;

export interface AuditKey {
  readonly type: string;
  readonly key?: string;
  readonly keyBase64?: string;
  readonly end?: string;
  readonly endBase64?: string;
  /** Key or end has only its first bytes. */
  readonly cut?: boolean;
  readonly deleted?: number;
  readonly lease?: string;
  /** The put has left the key on the lease that it had, if any. */
  readonly ignoreLease?: boolean;
}

/** The fields that programs of this project read. */
export interface AuditLine {
  readonly v: number;
  readonly time: string;
  readonly cluster: string;
  readonly member: string;
  readonly name: string;
  readonly op: string;
  readonly user?: string;
  readonly certificate?: string;
  readonly client?: string;
  readonly call?: string;
  readonly origin?: string;
  readonly originName?: string;
  readonly internal?: boolean;
  readonly keys?: readonly AuditKey[];
  readonly moreKeys?: boolean;
  readonly lease?: string;
  readonly expired?: boolean;
  readonly revision?: number;
  readonly atRevision?: number;
  readonly fromRevision?: number;
  readonly toRevision?: number;
  /** Number of revisions right before this line that changed only keys below `excludedPrefixes`. */
  readonly excluded?: number;
  readonly excludedPrefixes?: readonly string[];
  readonly term?: number;
  readonly index?: number;
  readonly replayed?: boolean;
  readonly first?: boolean;
}

/** Encodes a string as JSON that is safe to print. */
export const auditString = (text: string): string => terminalJson(JSON.stringify(text));

const isAbsentOr = (type: string, ...values: unknown[]): boolean =>
  values.every((value) => value === undefined || typeof value === type);

const isKey = (item: AuditKey | null): boolean =>
  typeof item?.type === "string" && isAbsentOr("string", item.key, item.keyBase64, item.end, item.endBase64);

/** Returns undefined for what is not a whole line of an audit log. Of a later version's line, only `v` can be used. */
export function parseAuditLine(text: string): AuditLine | undefined {
  let line: AuditLine | null;
  try {
    line = JSON.parse(text);
  } catch {
    return undefined;
  }
  if (typeof line?.v !== "number") return undefined;
  if (line.v > AUDIT_VERSION) return line;
  const isWhole =
    [line.time, line.cluster, line.member, line.name, line.op].every((field) => typeof field === "string") &&
    isAbsentOr(
      "string",
      line.user,
      line.certificate,
      line.client,
      line.call,
      line.origin,
      line.originName,
      line.lease,
    ) &&
    isAbsentOr(
      "number",
      line.revision,
      line.atRevision,
      line.fromRevision,
      line.toRevision,
      line.excluded,
      line.index,
    ) &&
    (line.excludedPrefixes === undefined ||
      (Array.isArray(line.excludedPrefixes) && line.excludedPrefixes.every((prefix) => typeof prefix === "string"))) &&
    (line.keys === undefined || (Array.isArray(line.keys) && line.keys.every(isKey)));
  return isWhole ? line : undefined;
}
