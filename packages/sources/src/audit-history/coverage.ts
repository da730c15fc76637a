// The revisions that the audit logs account for. Any other one may have changed the key: its line was lost, is in a
// file that was not given, or lists only some of its keys.
import type { AuditLine } from "@etcd-ts/formats/audit";

/** Both ends are included. */
export interface Revisions {
  readonly from: number;
  readonly to: number;
}

/** Consecutive revisions in the log of one member, with its first line. */
interface Run {
  readonly line: AuditLine;
  readonly from: number;
  to: number;
}

export class Coverage {
  readonly #runs: Run[] = [];
  readonly #lastRuns = new Map<string, Run>();
  /** Revisions after which a restore made revisions anew. */
  readonly #restoredAt = new Set<number>();

  add(line: AuditLine, from: number, to: number): void {
    const last = this.#lastRuns.get(line.member);
    if (last?.to === from - 1 && last.line.cluster === line.cluster) last.to = to;
    else {
      const run = { line, from, to };
      this.#runs.push(run);
      this.#lastRuns.set(line.member, run);
    }
  }

  /** Notes the first start of a member of a new or restored cluster. */
  restarted({ member, atRevision = 0 }: AuditLine): void {
    this.#lastRuns.delete(member);
    this.#restoredAt.add(atRevision);
  }

  /**
   * Returns what is not accounted for, in ascending order.
   * @param counts returns whether a line for that revision belongs to the wanted history
   */
  gaps(counts: (line: AuditLine, revision: number) => boolean): Revisions[] {
    const covered = this.#runs.flatMap(({ line, from, to }) => {
      const ends = [to, ...[...this.#restoredAt].filter((revision) => from <= revision && revision < to)];
      const valid = ends.filter((end) => counts(line, end));
      return valid.length === 0 ? [] : [{ from, to: Math.max(...valid) }];
    });
    const gaps: Revisions[] = [];
    let next = 0;
    for (const { from, to } of covered.sort((a, b) => a.from - b.from)) {
      if (from > next) gaps.push({ from: next, to: from - 1 });
      next = Math.max(next, to + 1);
    }
    return [...gaps, { from: next, to: Number.POSITIVE_INFINITY }];
  }
}
