import { badArgs, ERROR, ExitError, flag, hexId, isRepository, onlyArgument, quote } from "@etcd-ts/cli";
import { Event, EventType } from "@etcd-ts/client/wire";
import {
  type Change,
  CompactedError,
  gapWarnings,
  historyFilter,
  type HistoryFilter,
  historyFlags,
  isKeyHistory,
  onlyKey,
  partsOf,
  prefixSpan,
  selectedChanges,
  type Source,
  warnOfFolder,
} from "@etcd-ts/sources";
import type { Authors, LoggedChange } from "@etcd-ts/sources/audit-history";
import { type CommandContext, command } from "../context.ts";
import type { Answers } from "../print/answers.ts";
import type { Printer } from "../print/printer.ts";
import { clusterSource } from "../sources/cluster.ts";
import { noteUnreadable } from "../sources/cluster-keys.ts";
import { fromFlags, selectedSource } from "../sources/flags.ts";
import { openStored } from "../sources/stored.ts";

export const history = () =>
  command("history", "[options] <key>")
    .group("Keys", 8)
    .readsOnly()
    .summary("Show the changes of a key or a prefix, newest first")
    .descriptionLines(
      "Shows revisions, sizes, leases, and what changed in text, JSON values and",
      "Kubernetes objects, as far back as the last compaction. etcd does not",
      "record times, but a backup repository does. With --audit, also shows who",
      "made each change and when, and the compacted changes of the key that the",
      "audit logs contain.",
    )
    .examples(
      "etcdctl history /config/app",
      "etcdctl history --prefix /config/ --deletions",
      "etcdctl history --prefix /config/ --from=/backup/etcd --since=2h",
      "etcdctl history /config/app --audit m1/audit*.log* m2/audit*.log*",
      "etcdctl revert /config/app --rev=1234",
    )
    .flags(
      ...historyFlags({ limit: 10, isWhole: false }),
      flag.int64("rev", "omit changes after this revision"),
      flag.bool("audit-only", "answer from the logs of --audit alone, without a cluster; shows no values"),
      ...fromFlags(),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      const { flags, io } = context;
      const audit = flags.changed("audit") ? await import("@etcd-ts/sources/audit-history") : undefined;
      const given = audit?.splitAuditFiles(flags.list("audit"), args, 1) ?? { args, files: [] };
      const name = onlyArgument(given.args, "history takes one key or, with --prefix, one prefix");
      const selection = selectedSource(context);
      const times = selection && isRepository(selection.location) ? await import("@etcd-ts/backup") : undefined;
      const filter = historyFilter(flags, name, times && ((text, flag) => times.parseTime(text, Date.now(), flag)));
      const isAuditOnly = flags.bool("audit-only");
      if (isAuditOnly && (!audit || selection || !isKeyHistory(filter)))
        throw badArgs("--audit-only requires --audit and one key, without --from, --prefix or --deletions");
      const authors = await audit?.readAuthors(given.files, filter, io.err);
      const to = Math.max(flags.number("rev"), 0);
      if (isAuditOnly && authors) return await printLogged(context, { name, filter, authors, to });
      const job = {
        name,
        filter,
        authors,
        whenText: times?.whenText,
        encryptionConfig: flags.string("encryption-config"),
      };
      if (selection) {
        const printer = await context.printer();
        printer.require("history");
        await using source = await openStored(io, selection, {
          scope: prefixSpan(filter.key),
          use: "history",
          acceptsDamage: true,
        });
        return await printHistory(context, printer, source, { ...job, to: 0 });
      }
      // A Compacted error is the expected end of the search, so failed attempts are not logged.
      await using connected = await context.connectFully({ isProbe: true });
      await using source = clusterSource(context, connected, {
        scope: filter.span,
        isStrict: !filter.isPrefix,
        showsProgress: true,
      });
      if (to > 0 || authors) await source.read({ ...filter.span, revision: to, limit: 1, keysOnly: true });
      const cluster = hexId(source.header?.clusterId ?? 0n);
      await printHistory(context, connected.printer, source, { ...job, to, cluster });
      noteUnreadable(io, source);
    });

type Shown = Answers["history"];

interface Job {
  readonly name: string;
  readonly filter: HistoryFilter;
  readonly authors: Authors | undefined;
  /** The last revision; 0 for the latest. */
  readonly to: number;
  /** The ID of a live cluster. */
  readonly cluster?: string;
  readonly whenText: ((ms: number, earliestMs: number | undefined) => string) | undefined;
  readonly encryptionConfig: string;
}

async function printHistory({ io }: CommandContext, printer: Printer, source: Source, job: Job): Promise<void> {
  const { name, filter } = job;
  const { readEncryptionConfig, readKubernetes: readObject } = await import("@etcd-ts/kubernetes");
  const open = (await readEncryptionConfig(job.encryptionConfig)).opener(io.err);
  const opened = (kv: Event["kv"]): Event["kv"] => kv && { ...kv, value: open(kv.key, kv.value) };
  let printed = 0;
  let oldest: Shown | undefined;
  const hasMore = await printer.holding(async () => {
    for await (const event of eventsOf(source, job, (text) => io.err.write(text))) {
      if (printed++ === filter.limit) return true;
      printer.print("history", { ...event, kv: opened(event.kv), prevKv: opened(event.prevKv) }, { readObject });
      oldest = event;
    }
    return false;
  });
  if (hasMore) return io.err.write("There are older changes; --limit=0 prints all.\n");
  const isRepository = source.about.kind === "repository";
  if (!oldest) {
    if (!filter.isPrefix) await warnOfFolder(io.err, source, { key: filter.key, verb: "see", revision: job.to });
    const since = isRepository ? `in ${source.about.name}` : "since the last compaction";
    const text = isKeyHistory(filter) ? `${quote(name)} has not existed` : `there is no ${filter.text}`;
    throw new ExitError(ERROR, `${text} ${since}`);
  }
  if (!isKeyHistory(filter) || oldest.prevKv || oldest.kv?.version === 1) return;
  io.err.write(isRepository ? "Older changes are from before the backup.\n" : "Older changes have been compacted.\n");
}

/** Yields the selected changes of all parts of a source, newest first. */
async function* eventsOf(source: Source, job: Job, warn: (text: string) => void): AsyncGenerator<Shown> {
  const { filter, authors, whenText } = job;
  let oldest: Change | undefined;
  for await (const part of partsOf(source)) {
    if (isKeyHistory(filter) && oldest?.stored?.version === 1 && !filter.isWhole) break;
    warn(gapWarnings(part, filter));
    // The part after a gap begins with the state of the key, which the part before may have as a change.
    const repeated = isKeyHistory(filter) ? oldest?.revision : undefined;
    for await (const change of selectedChanges(part, filter, job.to)) {
      if (change.revision === repeated) continue;
      oldest = change;
      const { key, revision, stored, previous, timeMs, earliestMs } = change;
      const cluster = job.cluster ?? part.about.clusterId;
      const line = authors?.of({ cluster, key, revision, timeMs, isDeletion: !stored });
      const type = stored ? EventType.Put : EventType.Delete;
      yield {
        ...Event.create({ type, kv: stored ?? { key, modRevision: revision }, prevKv: previous }),
        audit: authors && { line, text: authors.text(line) },
        time:
          timeMs === undefined || !whenText
            ? undefined
            : { ms: timeMs, earliestMs, text: whenText(timeMs, earliestMs) },
        showsKey: filter.isPrefix,
      };
    }
  }
  if (!authors || job.cluster === undefined || !isKeyHistory(filter)) return;
  if (oldest?.stored?.version !== 1 || filter.isWhole) yield* loggedChanges(source, { ...job, authors }, oldest, warn);
}

/** Yields the compacted changes of a key that the audit logs contain. @param known the oldest that the cluster has */
async function* loggedChanges(
  source: Source,
  { filter: { key, isWhole }, authors, cluster = "", to }: Job & { readonly authors: Authors },
  known: Change | undefined,
  warn: (text: string) => void,
): AsyncGenerator<Shown> {
  const read = (revision: number) => source.read({ ...onlyKey(key), revision, limit: 1, keysOnly: true });
  let isCompacted = false;
  let hasLater = known !== undefined;
  let isBeforeCreation = !known || known.stored?.version === 1;
  const before = known?.revision ?? (await read(to)).revision + 1;
  for (const change of authors.changesBefore(cluster, before)) {
    const { revision, isDeletion, isUncertain } = change;
    // Where the cluster still has its history, that counts: a deleted range need not have held the key.
    isCompacted ||= await read(revision - 1).then(
      () => false,
      (error: unknown) => error instanceof CompactedError || Promise.reject(error),
    );
    if (!isCompacted) continue;
    warn(authors.gapsText(change));
    if (isDeletion && hasLater && !isWhole) return;
    if (!isDeletion && isBeforeCreation) {
      warn(`The key was deleted after revision ${revision}, but no line in the audit logs names that deletion.\n`);
    }
    hasLater ||= !isUncertain;
    isBeforeCreation = false;
    yield { ...loggedEvent(authors, cluster, key, change), isCompacted };
  }
}

function loggedEvent(authors: Authors, cluster: string, key: Uint8Array, change: LoggedChange): Shown {
  const { revision, isDeletion, isUncertain } = change;
  const line = authors.of({ cluster, key, revision, isDeletion });
  const event = Event.create({
    type: isDeletion ? EventType.Delete : EventType.Put,
    kv: { key, modRevision: revision },
  });
  return { ...event, audit: { line, text: authors.text(line) }, isOnlyLogged: true, isUncertain };
}

/** Prints all changes of a key that the audit logs contain, in the cluster of their newest line. */
async function printLogged(
  context: CommandContext,
  { name, filter, authors, to }: Pick<Job, "name" | "filter" | "to"> & { readonly authors: Authors },
): Promise<void> {
  const printer = await context.printer();
  printer.require("history");
  const { cluster, revision } = authors.latest;
  const changes = authors.changesBefore(cluster, (to || revision) + 1);
  if (changes.length === 0) throw new ExitError(ERROR, `the audit logs have no change of ${quote(name)}`);
  for (const change of changes.slice(0, filter.limit)) {
    context.io.err.write(authors.gapsText(change));
    printer.print("history", loggedEvent(authors, cluster, filter.key, change));
  }
  if (changes.length > filter.limit) context.io.err.write("There are older changes; --limit=0 prints all.\n");
}
