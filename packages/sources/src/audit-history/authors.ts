// Joins the members' lines by revision. A restore repeats revisions, often under the same cluster ID, so a line must
// also name the key, and lie on the same side of each restore as the change.
import type { AuditKey, AuditLine } from "@etcd-ts/formats/audit";
import { type Output, terminalText } from "@etcd-ts/cli";
import { Coverage, type Revisions } from "./coverage.ts";
import { readAuditLogs } from "./files.ts";

export interface KeyChange {
  /** ID in hexadecimal; undefined for a snapshot, which does not name its cluster. */
  readonly cluster: string | undefined;
  readonly revision: number;
  readonly key: Uint8Array;
  readonly isDeletion: boolean;
  /** About when it was made; undefined for a change in the running cluster. */
  readonly timeMs?: number | undefined;
}

export interface LoggedChange {
  readonly revision: number;
  readonly isDeletion: boolean;
  /** The line may concern other keys only: the logs do not prove that the key existed, or have only its first bytes. */
  readonly isUncertain: boolean;
  /** Revisions between this change and the next one that the logs do not account for. */
  readonly gaps: readonly Revisions[];
}

interface Selection {
  readonly key: Uint8Array;
  readonly isPrefix: boolean;
}

/** Stands for the lease that a key has kept since before the logs, or since a gap. */
const UNKNOWN_LEASE = "unknown";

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
  readonly #coverage = new Coverage();
  #last: AuditLine | undefined;

  /** Keeps only the lines that may concern the selected keys. */
  constructor(selection: Selection) {
    this.#selection = selection;
  }

  add(line: AuditLine): void {
    const { key, isPrefix } = this.#selection;
    this.#names.set(line.member, line.name);
    if (line.origin !== undefined && line.originName !== undefined) this.#names.set(line.origin, line.originName);
    const hasRevision = (line.revision ?? line.toRevision ?? line.atRevision) !== undefined;
    if (hasRevision && (!this.#last || line.time >= this.#last.time)) this.#last = line;
    if (line.first) {
      this.#beginnings.push(line);
      this.#coverage.restarted(line);
    }
    if (line.excluded && line.excludedPrefixes?.every((prefix) => !startsWith(key, Buffer.from(prefix)))) {
      const next = line.revision ?? line.fromRevision ?? (line.atRevision ?? 0) + 1;
      this.#coverage.add(line, next - line.excluded, next - 1);
    }
    if (line.revision === undefined) return;
    // The keys of a lease are known from their puts.
    if (!line.moreKeys || line.op === "LeaseRevoke" || writesOf(line).some((item) => covers(item, key)))
      this.#coverage.add(line, line.revision, line.revision);
    const isSelected = (item: AuditKey): boolean =>
      covers(item, key) || (isPrefix && startsWith(bytesOf(item.key, item.keyBase64), key));
    if (!line.moreKeys && !writesOf(line).some(isSelected)) return;
    this.#byRevision.set(line.revision, [...(this.#byRevision.get(line.revision) ?? []), line]);
  }

  /** The cluster and revision of the newest line that has one. */
  get latest(): { readonly cluster: string; readonly revision: number } {
    const last = this.#last;
    return { cluster: last?.cluster ?? "", revision: last?.revision ?? last?.toRevision ?? last?.atRevision ?? 0 };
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
    if (cluster === undefined) return true;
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
    const allGaps = this.#coverage.gaps((line, revision) => this.#isOfHistory(line, { cluster, revision }));
    const gapsBetween = (older: number, newer: number): Revisions[] =>
      allGaps
        .map(({ from, to }) => ({ from: Math.max(from, older + 1), to: Math.min(to, newer - 1) }))
        .filter(({ from, to }) => from <= to);
    const changes: Omit<LoggedChange, "gaps">[] = [];
    let lease: string | undefined;
    for (const revision of [...this.#byRevision.keys()].sort((a, b) => a - b)) {
      const line = revision < before ? this.#best({ cluster, revision }, () => true) : undefined;
      if (!line) continue;
      const item = writesOf(line).findLast((each) => covers(each, key));
      // The line of a lease lists only its first keys.
      const isGuess = !item && lease === UNKNOWN_LEASE;
      if (!item && !(line.op === "LeaseRevoke" && lease !== undefined && (isGuess || line.lease === lease))) continue;
      const isDeletion = item?.type !== "put";
      const last = changes.at(-1);
      // Neither a range nor a lease names the key, which it deletes only if the key is still as its last line left it.
      const isInferred = !item || (item.end ?? item.endBase64) !== undefined;
      const known = last && !last.isUncertain && gapsBetween(last.revision, revision).length === 0 ? last : undefined;
      if (!item?.ignoreLease) lease = item?.lease;
      else if (!known) lease = UNKNOWN_LEASE;
      if (isInferred && known?.isDeletion) continue;
      changes.push({ revision, isDeletion, isUncertain: isInferred ? !known || isGuess : item.cut === true });
    }
    return changes
      .map((change, i) => ({ ...change, gaps: gapsBetween(change.revision, changes[i + 1]?.revision ?? before) }))
      .reverse();
  }

  /** Returns the warning about the revisions after a change that the logs do not account for; empty without any. */
  gapsText({ gaps }: Pick<LoggedChange, "gaps">): string {
    const [first, last] = [gaps[0], gaps.at(-1)];
    if (!first || !last) return "";
    const count = gaps.reduce((sum, { from, to }) => sum + to - from + 1, 0);
    const which = count === 1 ? `revision ${first.from}` : `${count} revisions from ${first.from} to ${last.to}`;
    return `The audit logs have a gap: they lack the keys of ${which}, where the key may have changed.\n`;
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
