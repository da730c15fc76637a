// A backup repository as a source: one span of it, which has no gap. Changes come from its frames alone. Keys at a
// revision need a base snapshot, which is read only then.
import os from "node:os";
import {
  chooseMoment,
  type Moment,
  newestChainProblem,
  RepositoryError,
  readChanges,
  type Span,
  type Wanted,
} from "@etcd-ts/backup";
import { ERROR, ExitError } from "@etcd-ts/cli";
import { keyOfKeyValue, readKeyValue } from "@etcd-ts/server/storage";
import {
  type About,
  type Change,
  type ChangeRequest,
  CompactedError,
  inBatches,
  isInSpan,
  type KeyRequest,
  type KeyResponse,
  type Needs,
  needsPrevious,
  onlyKey,
  type Revisions,
  type Source,
  type StoredKey,
} from "@etcd-ts/sources";
import type { Tool } from "../context.ts";
import { announceMoment, fromNewestBase } from "../repository/moment.ts";
import { keyCountMax } from "../repository/key-count.ts";
import type { Opened } from "../repository/open.ts";
import { type Rebuilt, rebuild } from "../repository/replay.ts";
import { RowIndex } from "./row-index.ts";
import { requireInScope, View } from "./view.ts";

interface Loaded {
  readonly span: Span;
  readonly view: View;
  readonly rebuilt: Rebuilt;
}

/** What all spans of a repository share. It keeps the bases that were read last. */
export class Bases implements Disposable {
  readonly tool: Tool;
  readonly opened: Opened;
  readonly needs: Needs;
  /** The most recently used is last. */
  #loaded: Loaded[] = [];
  #queue: Promise<unknown> = Promise.resolve();

  constructor(tool: Tool, opened: Opened, needs: Needs) {
    this.tool = tool;
    this.opened = opened;
    this.needs = needs;
  }

  /** Returns a view that has the revision; otherwise loads the restore point that `choose` returns. */
  at(span: Span, revision: number | undefined, choose: () => Moment): Promise<Loaded> {
    const kept = (): Loaded | undefined => {
      const covers = ({ view }: Loaded): boolean =>
        revision !== undefined && view.first <= revision && revision <= view.last;
      const found = this.#loaded.find((each) => each.span === span && covers(each));
      if (found) this.#loaded = [...this.#loaded.filter((each) => each !== found), found];
      return found;
    };
    const found = kept();
    if (found) return Promise.resolve(found);
    const loading = this.#queue.then(() => kept() ?? this.#load(choose()));
    this.#queue = loading.catch(() => {});
    return loading;
  }

  async #load(moment: Moment): Promise<Loaded> {
    const { repository } = this.opened;
    const { scope, use, omitsValues } = this.needs;
    // The web page compares an earlier revision with the latest one.
    for (const { rebuilt } of this.#loaded.splice(0, this.#loaded.length - (use === "browsing" ? 1 : 0))) {
      rebuilt[Symbol.dispose]();
    }
    const keeps = ({ state: "nothing", history: "uncompacted", browsing: "everything" } as const)[use];
    const options = { ...moment, repository, folder: os.tmpdir(), scope, keeps, omitsValues };
    const rebuilt = await fromNewestBase(this.tool, this.opened, moment, (base, job) =>
      rebuild({ ...options, base, job }),
    );
    const last = rebuilt.revision;
    const first = use === "state" ? last : Math.max(rebuilt.compactRevision, moment.span.firstRevision);
    const loaded = { span: moment.span, view: new View(rebuilt.index, { first, last }, rebuilt.leases), rebuilt };
    this.#loaded.push(loaded);
    return loaded;
  }

  [Symbol.dispose](): void {
    for (const { rebuilt } of this.#loaded.splice(0)) rebuilt[Symbol.dispose]();
  }
}

export class RepositorySource implements Source {
  readonly about: About;
  readonly #bases: Bases;
  readonly #span: Span;
  /** What the user has asked for. */
  readonly #wanted: Wanted;
  readonly #last: number;
  #hasLostBase = false;

  private constructor(bases: Bases, span: Span, wanted: Wanted, last: number) {
    this.#bases = bases;
    this.#span = span;
    this.#wanted = wanted;
    this.#last = last;
    const { repository, catalog } = bases.opened;
    const { chain, missing, periods } = span;
    const cause = missing === undefined ? "" : `: ${repository.pathOf(missing)} is missing`;
    const isNewest = span === catalog.spans.at(-1);
    const gaps = [
      (missing !== undefined || !isNewest) && `the backup has a gap after revision ${span.lastRevision}${cause}`,
      isNewest && newestChainProblem(repository, catalog),
    ];
    this.about = {
      kind: "repository",
      name: repository.location,
      chain,
      clusterId: span.bases[0]!.clusterId,
      gaps: last < span.lastRevision ? [] : gaps.filter((line) => typeof line === "string"),
      isNewest,
      periods,
      sinceMs: periods.reduce((least, { sinceMs }) => Math.min(least, sinceMs), Number.POSITIVE_INFINITY),
      untilMs: periods.reduce((most, { untilMs }) => Math.max(most, untilMs), 0),
    };
  }

  /** @throws RepositoryError if the repository does not have what is wanted */
  static async open(bases: Bases, wanted: Wanted): Promise<RepositorySource> {
    const { repository, catalog } = bases.opened;
    // The changes before a loss can be listed, although its latest state cannot be restored.
    const newest = catalog.spans.findLast(({ chain }) => chain === (wanted.chain ?? chain));
    if (newest && (wanted.timeMs ?? wanted.revision) === undefined) {
      return new RepositorySource(bases, newest, wanted, newest.lastRevision);
    }
    const moment = chooseMoment(repository, catalog, wanted);
    const last = wanted.revision ?? (await bases.at(moment.span, undefined, () => moment)).view.last;
    return new RepositorySource(bases, moment.span, wanted, last);
  }

  async earlier(): Promise<Source | undefined> {
    const { spans } = this.#bases.opened.catalog;
    const { chain } = this.#wanted;
    const span = spans.slice(0, spans.indexOf(this.#span)).findLast((each) => each.chain === (chain ?? each.chain));
    return span && new RepositorySource(this.#bases, span, { chain, revision: span.lastRevision }, span.lastRevision);
  }

  async revisions(): Promise<Revisions> {
    return { first: this.#span.firstRevision, last: this.#last };
  }

  keyCountMax(): Promise<number | undefined> {
    return keyCountMax(this.#bases.opened.repository, this.#span, this.#last);
  }

  #check(revision: number): void {
    const { name } = this.about;
    const first = this.#span.firstRevision;
    if (revision > this.#last)
      throw new ExitError(ERROR, `revision ${revision} is not in ${name}, which ends at ${this.#last}`);
    if (revision < first) throw new CompactedError(`revision ${revision} is not in ${name}, which begins at ${first}`);
  }

  #at(revision: number): Promise<Loaded> {
    this.#check(revision);
    const { opened, needs } = this.#bases;
    return this.#bases.at(this.#span, revision, () => {
      const moment = chooseMoment(opened.repository, opened.catalog, { revision, chain: this.#span.chain });
      if (needs.use !== "browsing") return moment;
      // The revisions nearby are likely to be next.
      const next = this.#span.bases.find((base) => base.revision > revision);
      return { ...moment, revision: Math.min(next?.revision ?? this.#last, this.#last) };
    });
  }

  async announce(revision: number): Promise<void> {
    const { tool, opened } = this.#bases;
    const wanted = revision === 0 ? this.#wanted : { revision, chain: this.#span.chain };
    const moment = chooseMoment(opened.repository, opened.catalog, wanted);
    // The time and the alarms are known only for the last revision of a view.
    const load = (at: number | undefined) => this.#bases.at(this.#span, at, () => moment);
    let loaded = await load(revision || this.#last);
    if (loaded.view.last !== (revision || this.#last)) {
      if (this.#bases.needs.use === "browsing") return;
      loaded = await load(undefined);
    }
    await announceMoment(tool, opened, { wanted, moment, reached: loaded.rebuilt, writes: this.#bases.needs.writes });
  }

  async read(request: KeyRequest): Promise<KeyResponse> {
    requireInScope(request, this.#bases.needs.scope);
    const revision = request.revision || this.#last;
    return (await this.#at(revision)).view.read(request, revision);
  }

  async grantedTtls(leases: readonly bigint[], revision: number): Promise<readonly number[]> {
    return (await this.#at(revision || this.#last)).view.grantedTtls(leases);
  }

  async *changes(request: ChangeRequest): AsyncGenerator<readonly Change[]> {
    const { from, to, sinceMs = 0, untilMs = Number.POSITIVE_INFINITY, withPrevious, keysOnly } = request;
    requireInScope(request, this.#bases.needs.scope);
    if (from !== undefined && from > to) return;
    if (from !== undefined) this.#check(from);
    using seen = withPrevious ? new RowIndex() : undefined;
    /** The revision before the first change that has been seen. */
    let start: number | undefined;
    for await (const recorded of readChanges(this.#bases.opened.repository, this.#span, {
      from,
      to,
      sinceMs,
      untilMs,
    })) {
      const changes: Change[] = [];
      for (const { revision, timeMs, earliestMs, skipped, events } of recorded) {
        const isInTime = sinceMs <= timeMs && (earliestMs === undefined ? timeMs <= untilMs : earliestMs < untilMs);
        if (start === undefined && !isInTime) continue;
        for (const [at, { isDeletion, stored: bytes }] of events.entries()) {
          const key = keyOfKeyValue(bytes);
          if (!isInSpan(key, request)) continue;
          start ??= revision - 1;
          const change = { revision, key, timeMs, earliestMs, stored: isDeletion ? undefined : readKeyValue(bytes) };
          const isWanted = isInTime && change.stored?.version !== 1 && needsPrevious(request, change);
          const known = isWanted ? seen?.latest(key) : undefined;
          const previous = known && (known.isKnown ? known.stored : await this.#stateBefore(change, start));
          seen?.add({ revision, sub: skipped + at, isDeletion, key, stored: bytes });
          seen?.compact(revision);
          if (isInTime) changes.push({ ...change, previous });
        }
      }
      yield* inBatches(changes, keysOnly);
    }
  }

  /** Reads a key that has not changed since the revision `start`. The changes are listed even if that fails. */
  async #stateBefore({ key, revision }: Change, start: number): Promise<StoredKey | undefined> {
    const at = Math.max(start, this.#span.firstRevision);
    if (at >= revision || this.#hasLostBase) return undefined;
    try {
      return (await this.read({ ...onlyKey(key), revision: at, limit: 1, keysOnly: false })).kvs[0];
    } catch (error) {
      const isInterrupted = error instanceof ExitError && error.exitCode !== ERROR;
      if (isInterrupted || !(error instanceof RepositoryError || error instanceof ExitError)) throw error;
      this.#hasLostBase = true;
      this.#bases.tool.io.err.write(
        `Warning: the first change of each key is shown without its fields: ${error.message}\n`,
      );
      return undefined;
    }
  }
}
