// A snapshot or a backup repository as the source of the page. etcdutl writes all rows of the database to a temporary
// file, and the changes that a repository has recorded are appended. Memory holds only the keys and the positions.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  announceReader,
  chooseMoment,
  Repository,
  readCatalog,
  readFrames,
  readRecorded,
  wantedMoment,
} from "@etcd-ts/backup";
import { ERROR, ExitError, isRepository, momentFlags, readerFlags, rowFile } from "@etcd-ts/cli";
import { type KeySource, type StoredKey, sortedSource } from "@etcd-ts/sources";
import { KeyValue } from "@etcd-ts/client/wire";
import type { CommandContext } from "../../context.ts";
import { givenFlags, runEtcdutl } from "../../etcdutl.ts";
import type { KeyState, Polled, Source } from "./source.ts";
import { latin1, Timeline } from "./timeline.ts";

/** The timeline starts at the oldest base that is followed by at most this many bytes of changes, as stored. */
const CHANGES_BYTES_MAX = 128 << 20;
/** Number of revisions whose keys are kept as a list. */
const LISTS_MAX = 4;

export class FileSource implements Source {
  readonly title: string;
  readonly timeline: Timeline;
  /** Undefined for a snapshot. */
  chain: number | undefined;
  revision = 0;
  #descriptor: number | undefined;
  #size = 0;
  /** For each row: its revision, negative for a deletion; its position in the file; and the key's row before, or -1. */
  readonly #rows = { revision: [] as number[], position: [] as number[], previous: [] as number[] };
  /** By key, in latin1. */
  readonly #lastRows = new Map<string, number>();
  #sorted: readonly string[] = [];
  readonly #lists = new Map<number, KeySource>();

  constructor(location: string, separator: Uint8Array) {
    this.title = location;
    this.timeline = new Timeline(separator);
  }

  /** Ends early at a signal. @throws ExitError */
  async load(context: CommandContext, signal: AbortSignal): Promise<void> {
    if (isRepository(this.title)) await this.#loadRepository(context, signal);
    else await this.#loadDatabase(context, givenFlags(context, momentFlags()));
    this.#sorted = [...this.#lastRows.keys()].sort();
  }

  async #loadDatabase(context: CommandContext, options: readonly string[]): Promise<void> {
    const folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcdctl-"));
    const file = path.join(folder, "rows");
    try {
      await runEtcdutl(context, ["export", `--output=${file}`, ...options], [this.title], { [rowFile.VARIABLE]: "1" });
      this.#descriptor = fs.openSync(file, "a+");
    } finally {
      // Values may be secrets. Without a name, the file goes with the process.
      fs.rmSync(folder, { recursive: true, force: true });
    }
    const { revision, compactRevision } = rowFile.readHead(this.#descriptor);
    this.revision = Math.max(revision, 1);
    this.timeline.first = Math.max(compactRevision, 1);
    const size = fs.fstatSync(this.#descriptor).size;
    for (this.#size = rowFile.HEAD_BYTES; this.#size < size; ) this.#index(rowFile.read(this.#descriptor, this.#size));
  }

  async #loadRepository(context: CommandContext, signal: AbortSignal): Promise<void> {
    const { flags } = context;
    const repository = await Repository.open({ location: this.title, s3Endpoint: flags.string("s3-endpoint") });
    await repository.unlock(flags.string("identity"));
    await using _reader = await announceReader(repository);
    const moment = chooseMoment(repository, await readCatalog(repository), wantedMoment(flags, "to"));
    const { span, bases } = moment;
    const bytesAfter = (frame: number): number =>
      span.segments.reduce((sum, { firstFrame, lastFrame, bytes }) => {
        const isRead = lastFrame >= frame && firstFrame <= bases[0]!.frame;
        return sum + (isRead ? bytes : 0);
      }, 0);
    const base = bases.findLast(({ frame }) => bytesAfter(frame) <= CHANGES_BYTES_MAX) ?? bases[0];
    if (!base) throw new ExitError(ERROR, `${this.title} has no base before that moment`);
    this.chain = span.chain;
    const start = [`--to-revision=${base.revision}`, `--chain=${span.chain}`];
    await this.#loadDatabase(context, [...start, ...givenFlags(context, readerFlags())]);
    // A repository gives revert no revision before its first base.
    this.timeline.dropUpTo(span.firstRevision);
    for await (const frame of readFrames(repository, span, base)) {
      if (signal.aborted) return;
      const hasLimit = frame.header.frame >= (moment.period?.firstFrame ?? 0);
      for await (const records of readRecorded(repository, frame)) {
        for (const change of records) {
          if (change.kind !== "change" || change.revision <= base.revision) continue;
          const { revision, timeMs, events } = change;
          if (revision > moment.revision || (hasLimit && timeMs > moment.timeMs)) return;
          const rows = events.map((event) => ({ ...event, revision }));
          const bytes = Buffer.concat(rows.map(rowFile.encode));
          fs.writeFileSync(this.#descriptor!, bytes);
          for (const row of rows) this.#index(row, timeMs);
          this.revision = revision;
        }
      }
    }
  }

  /** Takes note of the row at the end of what has been read. */
  #index({ revision, isDeletion, stored }: rowFile.Row, timeMs?: number): void {
    const { key } = KeyValue.decode(stored);
    const name = latin1(key);
    this.#rows.previous.push(this.#lastRows.get(name) ?? -1);
    this.#rows.position.push(this.#size);
    this.#lastRows.set(name, this.#rows.revision.push(isDeletion ? -revision : revision) - 1);
    this.#size += rowFile.HEAD_BYTES + stored.length;
    if (revision > this.timeline.first) this.timeline.add(revision, key, isDeletion, timeMs);
  }

  #stored(row: number): StoredKey {
    return KeyValue.decode(rowFile.read(this.#descriptor!, this.#rows.position[row]!).stored);
  }

  #listAt(revision: number): KeySource {
    if (revision > this.revision || revision < this.timeline.first) {
      const range = `${this.timeline.first} to ${this.revision}`;
      throw new ExitError(ERROR, `revision ${revision} is not among those read from ${this.title}: ${range}`);
    }
    const { revision: revisions, previous } = this.#rows;
    const [names, rows]: [string[], number[]] = [[], []];
    for (const name of this.#sorted) {
      let row = this.#lastRows.get(name)!;
      while (row >= 0 && Math.abs(revisions[row]!) > revision) row = previous[row]!;
      if (row < 0 || revisions[row]! < 0) continue;
      names.push(name);
      rows.push(row);
    }
    const keyAt = (i: number): Uint8Array => Buffer.from(names[i]!, "latin1");
    return sortedSource({ length: rows.length, keyAt, storedAt: (i) => this.#stored(rows[i]!) }, revision);
  }

  keys(signal: AbortSignal): KeySource {
    return {
      read: async (request) => {
        // A long scan must not keep other requests waiting.
        await nextTurn(undefined, { signal });
        const revision = request.revision || this.revision;
        const list = this.#lists.get(revision) ?? this.#listAt(revision);
        this.#lists.delete(revision);
        if (this.#lists.set(revision, list).size > LISTS_MAX) this.#lists.delete([...this.#lists.keys()][0]!);
        return list.read(request);
      },
    };
  }

  *statesOf(key: Uint8Array): Generator<KeyState> {
    for (let row = this.#lastRows.get(latin1(key)) ?? -1; row >= 0; row = this.#rows.previous[row]!) {
      const revision = this.#rows.revision[row]!;
      yield { revision: Math.abs(revision), stored: revision < 0 ? undefined : this.#stored(row) };
    }
  }

  poll = async (): Promise<Polled> => ({ revision: this.revision, cursor: 0, changed: [] });
  reach = async (): Promise<boolean> => false;

  [Symbol.dispose](): void {
    if (this.#descriptor !== undefined) fs.closeSync(this.#descriptor);
  }
}
