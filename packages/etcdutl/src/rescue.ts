// Reads the keys for `etcdctl revert --namespace` and `--object`, at the moment before the deletion. A repository has
// recorded the deletion; a snapshot has it if it was saved before the next compaction.
import { type Repository, readFrames, readRecorded, type Span } from "@etcd-ts/backup";
import { fromBytes, isRepository, toBytes } from "@etcd-ts/cli";
import {
  beforeDeletion,
  type Encryption,
  findMoment,
  type History,
  inScopeOf,
  keyOf,
  NoMomentError,
  notFoundError,
  type RescueRequest,
  readEncryptionConfig,
  type Target,
  type Write,
} from "@etcd-ts/kubernetes";
import { keyOfKeyValue, readKeyValue } from "@etcd-ts/server/storage";
import type { CommandContext } from "./context.ts";
import type { CurrentKeys } from "./current-keys.ts";
import { readChanges } from "./database.ts";
import { withRepository } from "./repository/open.ts";
import { sourceName } from "./snapshot-input.ts";
import { ValueSpool } from "./value-spool.ts";

interface Reading {
  readonly target: Target;
  readonly encryption: Encryption;
  /** For messages. */
  readonly name: string;
  /** The user has chosen the moment. */
  readonly isGiven?: boolean;
  /** The repository has recorded that the deletion began with the next revision. */
  readonly isBeforeDeletion?: boolean;
}

/** Returns the keys with their encoded KeyValue, and says which moment they are of. @throws ExitError */
export async function readRescuedKeys(
  context: CommandContext,
  source: string,
  { target, encryptionConfig }: RescueRequest,
): Promise<CurrentKeys> {
  const { flags } = context;
  const reading = { target, encryption: await readEncryptionConfig(encryptionConfig), name: sourceName(source) };
  const isGiven = flags.changed("to-time") || flags.changed("to-revision");
  if (isGiven || !isRepository(source)) return await readMoment(context, source, { ...reading, isGiven });
  return await withRepository(context, source, async ({ repository, catalog }) => {
    const spans = catalog.spans.filter(({ chain }) => !flags.changed("chain") || chain === flags.number("chain"));
    let failure: NoMomentError | undefined;
    // The deletion may have happened in a gap; the part before it then has the last known state.
    for (const span of spans.toReversed()) {
      const writes = recordedWrites(repository, span, toBytes(keyOf(target.place)));
      const found = await beforeDeletion(writes, target, reading.encryption);
      const isLatest = span === spans.at(-1);
      if (found !== undefined || !isLatest) {
        flags.setFromEnvironment("to-revision", String(Math.max(found ?? span.lastRevision, span.firstRevision)));
        flags.setFromEnvironment("chain", String(span.chain));
      }
      try {
        const isBeforeDeletion = found !== undefined && found >= span.firstRevision;
        const name = isLatest ? source : `${source} before a gap`;
        return await readMoment(context, source, { ...reading, name, isBeforeDeletion });
      } catch (error) {
        if (!(error instanceof NoMomentError)) throw error;
        failure ??= error;
      }
    }
    if (failure) throw failure;
    // This reports why the repository has nothing.
    return await readMoment(context, source, reading);
  });
}

/** Yields the writes of a key, newest first. Reads the changes of one base at a time, because a deletion is recent. */
async function* recordedWrites(repository: Repository, span: Span, key: Uint8Array): AsyncGenerator<Write> {
  let endFrame = Number.POSITIVE_INFINITY;
  for (const base of span.bases.toReversed()) {
    const writes: Write[] = [];
    for await (const frame of readFrames(repository, span, base)) {
      if (frame.header.frame >= endFrame) break;
      for await (const recorded of readRecorded(repository, frame)) {
        for (const { revision, events } of recorded.filter((each) => each.kind === "change")) {
          for (const { isDeletion, stored } of events) {
            if (Buffer.compare(keyOfKeyValue(stored), key) !== 0) continue;
            writes.push({ revision, value: isDeletion ? undefined : Uint8Array.from(readKeyValue(stored).value) });
          }
        }
      }
    }
    endFrame = base.frame;
    yield* writes.reverse();
  }
}

interface Row {
  readonly revision: number;
  readonly position: number;
  /** 0 for a deletion. */
  readonly length: number;
}

/** Reads the database once, because it may come from a pipe, and keeps all revisions of the keys that may be needed. */
async function readMoment(context: CommandContext, source: string, reading: Reading): Promise<CurrentKeys> {
  const { target, encryption, name } = reading;
  const own = keyOf(target.place);
  const isInScope = inScopeOf(target.place);
  const rows = new Map<string, Row[]>();
  const spool = new ValueSpool();
  try {
    const facts = await readChanges(context, source, ({ key: bytes, stored, isDeletion, revision }) => {
      const key = fromBytes(bytes);
      if (!isInScope(key)) return;
      const row = { revision, position: spool.add(stored), length: isDeletion ? 0 : stored.length };
      if (!rows.get(key)?.push(row)) rows.set(key, [row]);
    });
    const history: History = {
      name,
      revision: facts.revision + Number(reading.isBeforeDeletion ?? false),
      *writesOf(key) {
        if (reading.isBeforeDeletion && key === own) yield { revision: facts.revision + 1, value: undefined };
        for (const { revision, position, length } of rows.get(key)?.toReversed() ?? []) {
          yield { revision, value: length === 0 ? undefined : readKeyValue(spool.read(position, length)).value };
        }
      },
      has: (revision) => revision >= facts.compactRevision,
    };
    const moment = await findMoment(history, target, {
      encryption,
      given: reading.isGiven ? facts.revision : undefined,
    });
    const rowOf = (key: string): Row | undefined =>
      rows.get(key)?.findLast(({ revision }) => revision <= moment.revision);
    if (!rowOf(own)?.length) throw notFoundError(target, history, moment.revision);
    context.io.err.write(`${moment.text}\n`);
    const forEach: CurrentKeys["forEach"] = (visit) => {
      for (const key of [...rows.keys()].sort()) {
        const row = rowOf(key);
        if (!row?.length) continue;
        visit({ key: Buffer.from(toBytes(key)), value: spool.read(row.position, row.length), revision: row.revision });
      }
    };
    return { ...facts, forEach, [Symbol.dispose]: () => spool[Symbol.dispose]() };
  } catch (error) {
    spool[Symbol.dispose]();
    throw error;
  }
}
