// Joins the members' lines by revision. A restore repeats revisions, often under the same cluster ID, so a line must
// also name the key, and lie on the same side of each restore as the change.
import type { AuditKey, AuditLine } from "@etcd-ts/formats/audit";
import { type Output, terminalText } from "@etcd-ts/cli";
import { readAuditLogs } from "./files.ts";

export interface KeyChange {
  /** ID in hexadecimal. */
  readonly cluster: string;
  readonly revision: number;
  readonly key: Uint8Array;
  readonly isDeletion: boolean;
  /** About when it was made; undefined for a change in the running cluster. */
  readonly timeMs?: number | undefined;
}

export interface LoggedChange {
  readonly revision: number;
  readonly isDeletion: boolean;
  /** A range was deleted, and no earlier line shows that the key existed. */
  readonly isUncertain: boolean;
}

interface Selection {
  readonly key: Uint8Array;
  readonly isPrefix: boolean;
}

const bytesOf = (text: string | undefined, base64: string | undefined): Buffer =>
  base64 === undefined ? Buffer.from(text ?? "") : Buffer.from(base64, "base64");

const startsWith = (bytes: Uint8Array, prefix: Uint8Array): boolean =>
  Buffer.compare(bytes.subarray(0, prefix.length), prefix) === 0;

function covers(item: AuditKey, wanted: Uint8Array): boolean {
  const [key, end] = [bytesOf(item.key, item.keyBase64), bytesOf(item.end, item.endBase64)];
  if (end.length === 0) return item.cut ? startsWith(wanted, key) : key.equals(wanted);
  const isOpen = (end.length === 1 && end[0] === 0) || (item.cut === true && startsWith(wanted, end));
  return key.compare(wanted) <= 0 && (isOpen || end.compare(wanted) > 0);
}

const writesOf = ({ keys = [] }: AuditLine): AuditKey[] =>
  keys.filter(({ type, deleted }) => type === "put" || (type === "delete" && deleted !== 0));

const timeOf = (line: AuditLine): number => Date.parse(line.time);

/** The line of the member that took the request knows most, and one written at a restart or catch-up has a late time. */
const rankOf = (line: AuditLine): number => (line.client !== undefined || line.internal ? 0 : line.replayed ? 2 : 1);

export class Authors {
  readonly #selection: Selection;
  readonly #byRevision = new Map<number, AuditLine[]>();
  /** First starts of members of a new or restored cluster. */
  readonly #beginnings: AuditLine[] = [];
  readonly #names = new Map<string, string>();

  /** Keeps only the lines that may concern the selected keys. */
  constructor(selection: Selection) {
    this.#selection = selection;
  }

  add(line: AuditLine): void {
    const { key, isPrefix } = this.#selection;
    this.#names.set(line.member, line.name);
    if (line.first) this.#beginnings.push(line);
    if (line.revision === undefined) return;
    const isSelected = (item: AuditKey): boolean =>
      covers(item, key) || (isPrefix && startsWith(bytesOf(item.key, item.keyBase64), key));
    if (!line.moreKeys && !writesOf(line).some(isSelected)) return;
    this.#byRevision.set(line.revision, [...(this.#byRevision.get(line.revision) ?? []), line]);
  }

  /** Returns the line that tells most about the change; undefined if there is none. */
  of(change: KeyChange): AuditLine | undefined {
    const { key, isDeletion, timeMs } = change;
    const namesKey = (line: AuditLine): boolean =>
      line.moreKeys === true ||
      writesOf(line).some((item) => (item.type === "delete") === isDeletion && covers(item, key));
    return this.#best(change, namesKey, timeMs);
  }

  #best(change: Pick<KeyChange, "cluster" | "revision">, fits: (line: AuditLine) => boolean, timeMs?: number) {
    const lines = (this.#byRevision.get(change.revision) ?? []).filter(
      (line) => fits(line) && this.#isOfHistory(line, change, timeMs),
    );
    const distance = (line: AuditLine): number =>
      timeMs === undefined ? -timeOf(line) : Math.abs(timeOf(line) - timeMs);
    const [nearest] = lines.sort((a, b) => distance(a) - distance(b));
    const ofEntry = lines.filter(({ term, index }) => term === nearest?.term && index === nearest?.index);
    return ofEntry.sort((a, b) => rankOf(a) - rankOf(b) || timeOf(a) - timeOf(b))[0];
  }

  #isOfHistory(
    line: AuditLine,
    { cluster, revision }: Pick<KeyChange, "cluster" | "revision">,
    timeMs = Number.POSITIVE_INFINITY,
  ): boolean {
    const beginnings = this.#beginnings.filter((start) => start.cluster === cluster);
    const isInherited = (start: AuditLine): boolean => revision <= (start.atRevision ?? 0);
    if (line.cluster !== cluster) return beginnings.some((start) => isInherited(start) && timeOf(line) < timeOf(start));
    return beginnings.every(
      (start) =>
        start.member !== line.member || isInherited(start) || timeOf(line) < timeOf(start) === timeMs < timeOf(start),
    );
  }

  /** Returns the changes of the selected key before a revision, newest first, as far as the logs alone tell them. */
  changesBefore(cluster: string, before: number): LoggedChange[] {
    const { key } = this.#selection;
    const changes: LoggedChange[] = [];
    let lease: string | undefined;
    for (const revision of [...this.#byRevision.keys()].sort((a, b) => a - b)) {
      const line = revision < before ? this.#best({ cluster, revision }, () => true) : undefined;
      if (!line) continue;
      const item = writesOf(line).findLast((each) => covers(each, key));
      // The line of a lease lists only its first keys.
      if (!item && !(line.op === "LeaseRevoke" && lease !== undefined && line.lease === lease)) continue;
      const isDeletion = item?.type !== "put";
      const isRange = (item?.end ?? item?.endBase64) !== undefined;
      const last = changes.at(-1);
      lease = item?.lease;
      // A range may be deleted while the key does not exist.
      if (!(isRange && last?.isDeletion && !last.isUncertain))
        changes.push({ revision, isDeletion, isUncertain: isRange && last?.isDeletion !== false });
    }
    return changes.reverse();
  }

  /** Returns who made a change, as an indented line. */
  text(line: AuditLine | undefined): string {
    return `  ${line ? terminalText(this.#describe(line)) : "no line for this change in the audit logs"}\n`;
  }

  #describe(line: AuditLine): string {
    const { user, certificate, client, lease, origin } = line;
    const member = origin === undefined ? "another member" : `member ${this.#names.get(origin) ?? origin}`;
    const time = line.replayed ? `before ${line.time}` : `at ${line.time}`;
    if (line.expired) return `by the expiry of lease ${lease} ${time}`;
    const what = line.op === "LeaseRevoke" ? `revocation of lease ${lease}` : (line.call ?? line.op);
    if (line.internal) return `by ${member} itself ${time} (${what})`;
    const names = [user && `user ${user}`, certificate && certificate !== user && `certificate ${certificate}`];
    const who = names.filter(Boolean).join(" with ") || "a client without a name";
    if (client !== undefined) return `by ${who} from ${client} ${time} (${what} on ${member})`;
    // A leader revokes an expired lease as root, or as nobody.
    const mayBeExpiry = line.op === "LeaseRevoke" && (user ?? "root") === "root";
    const author = mayBeExpiry ? `the expiry of lease ${lease}, or by ${who}` : who;
    return `by ${author} ${time} (${what} on ${member}, whose line with the client's address is missing)`;
  }
}

/** @throws ExitError */
export async function readAuthors(files: readonly string[], selection: Selection, err: Output): Promise<Authors> {
  const authors = new Authors(selection);
  await readAuditLogs(
    files,
    (line) => authors.add(line),
    (text) => err.write(`Warning: ${text}\n`),
  );
  return authors;
}
