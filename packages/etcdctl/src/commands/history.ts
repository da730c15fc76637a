// Finds the changes of one key from the newest to the oldest. Reading the key at `modRevision - 1` returns its
// previous state. A read does not reveal the revision of a deletion, so deletions are found with a watch.
import { encryptionFlag, ERROR, ExitError, flag, hexId, onlyArgument, quote, toBytes } from "@etcd-ts/cli";
import type { Authors } from "@etcd-ts/sources/audit-history";
import { throwIfCanceled } from "@etcd-ts/client";
import { Event, EventType, type KeyValue, KV } from "@etcd-ts/client/wire";
import { type CtlClient, command } from "../context.ts";
import type { Answers } from "../print/answers.ts";

/** Initial size of the revision window that is searched for a deletion; the server reads the whole window. */
const SEARCH_REVISIONS = 10_000;
const SEARCH_GROWTH = 8;
/** Interval between progress requests. The server answers one only after it has sent all events. */
export const PROGRESS_INTERVAL_MS = 50;

export const history = () =>
  command("history", "[options] <key>")
    .summary("Show the changes of a key, newest first")
    .descriptionLines(
      "Shows revisions, sizes, leases, and what changed in text, JSON values and",
      "Kubernetes objects, as far back as the last compaction. etcd does not",
      "record times. With --audit, also shows who made each change and when, and",
      "the compacted changes that the audit logs tell of.",
    )
    .examples(
      "etcdctl history /config/app",
      "etcdctl history /config/app --all --limit=0",
      "etcdctl history /config/app --audit m1/audit*.log* m2/audit*.log*",
      "etcdctl revert /config/app --rev=1234",
    )
    .flags(
      flag.int64("limit", "print at most this many changes; 0 means no limit", { default: "10" }),
      flag.bool("all", "include changes from before the key was last created; reads the whole history"),
      flag.strings(
        "audit",
        "show who made each change, from the members' audit logs: files, also compressed, or folders",
        { isPath: true, needsValue: true },
      ),
      encryptionFlag(),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      const { flags, io } = context;
      const audit = flags.changed("audit") ? await import("@etcd-ts/sources/audit-history") : undefined;
      const given = audit?.splitAuditFiles(flags.list("audit"), args, 1) ?? { args, files: [] };
      const text = onlyArgument(given.args, "history takes one key");
      const key = toBytes(text);
      const authors = await audit?.readAuthors(given.files, { key, isPrefix: false }, io.err);
      // A Compacted error is the expected end of the search, so failed attempts are not logged.
      await using connected = await context.connectFully({ isProbe: true });
      const { client, printer, timeoutMs } = connected;
      const { readEncryptionConfig, readKubernetes: readObject } = await import("@etcd-ts/kubernetes");
      const open = (await readEncryptionConfig(flags.string("encryption-config"))).opener(io.err);
      const opened = (kv: KeyValue | undefined): KeyValue | undefined => kv && { ...kv, value: open(kv.key, kv.value) };
      const limit = flags.number("limit") || Number.POSITIVE_INFINITY;
      let printed = 0;
      const options = { timeoutMs, isWhole: flags.bool("all") };
      const changes = authors
        ? auditedChangesOf(client, key, authors, { ...options, warn: (line) => io.err.write(line) })
        : changesOf(client, key, options);
      let oldest: Change | undefined;
      const hasMore = await printer.holding(async () => {
        for await (const event of changes) {
          if (printed === limit) return true;
          printer.print("history", { ...event, kv: opened(event.kv), prevKv: opened(event.prevKv) }, { readObject });
          printed++;
          oldest = event;
        }
        return false;
      });
      if (hasMore) return io.err.write("There are older changes; --limit=0 prints all.\n");
      if (!oldest) throw new ExitError(ERROR, `${quote(text)} has not existed since the last compaction`);
      if (!oldest.prevKv && oldest.kv?.version !== 1) io.err.write("Older changes have been compacted.\n");
    });

type Change = Answers["history"];

interface Options {
  readonly timeoutMs: number;
  /** Whether to search for changes before the key's creation. */
  readonly isWhole: boolean;
}

/** Yields the changes of a key with their authors, and then the compacted ones that the audit logs tell of. */
async function* auditedChangesOf(
  client: CtlClient,
  key: Uint8Array,
  authors: Authors,
  options: Options & { warn(text: string): void },
): AsyncGenerator<Change, void> {
  const read = (revision: number) =>
    client.call(KV.methods.range, { key, revision, countOnly: true }, { timeoutMs: options.timeoutMs });
  const { header } = await read(0);
  const cluster = hexId(header?.clusterId ?? 0n);
  const withAuthor = (event: Event): Change => {
    const line = authors.of({
      cluster,
      key,
      revision: event.kv?.modRevision ?? 0,
      isDeletion: event.type === EventType.Delete,
    });
    return { ...event, audit: { line, text: authors.text(line) } };
  };
  let oldest: Event | undefined;
  for await (oldest of changesOf(client, key, options)) yield withAuthor(oldest);
  if (oldest?.kv?.version === 1 && !options.isWhole) return;
  let isCompacted = false;
  for (const { revision, isDeletion, isUncertain } of authors.changesBefore(
    cluster,
    oldest?.kv?.modRevision ?? (header?.revision ?? 0) + 1,
  )) {
    // Where the cluster still has its history, that counts: a deleted range need not have held the key.
    isCompacted ||= await read(revision - 1).then(
      () => false,
      (error: { kind?: unknown }) => error.kind === "Compacted" || Promise.reject(error),
    );
    if (!isCompacted) continue;
    if (isDeletion && oldest && !options.isWhole) return;
    if (!isDeletion && (!oldest || oldest.kv?.version === 1)) {
      options.warn(
        `The key was deleted after revision ${revision}, but no line in the audit logs names that deletion.\n`,
      );
    }
    oldest = Event.create({ type: isDeletion ? EventType.Delete : EventType.Put, kv: { key, modRevision: revision } });
    yield { ...withAuthor(oldest), isCompacted, isUncertain };
  }
}

/** Yields the changes of a key, newest first, each with the previous state. */
async function* changesOf(client: CtlClient, key: Uint8Array, options: Options): AsyncGenerator<Event, void> {
  let newer: Event | undefined;
  for await (const event of statesOf(client, key, options)) {
    if (newer) yield event.type === EventType.Put ? { ...newer, prevKv: event.kv } : newer;
    newer = event;
  }
  if (newer) yield newer;
}

/** Yields the writes and deletions of a key, newest first, as far back as the last compaction. */
export async function* statesOf(
  client: CtlClient,
  key: Uint8Array,
  { timeoutMs, isWhole }: Options,
): AsyncGenerator<Event, void> {
  let revision = 0;
  let hasExisted = false;
  try {
    for (;;) {
      const { header, kvs } = await client.call(KV.methods.range, { key, revision }, { timeoutMs });
      const [kv] = kvs;
      if (kv) {
        yield Event.create({ type: EventType.Put, kv });
        hasExisted = true;
        revision = kv.modRevision - 1;
        continue;
      }
      if (hasExisted && !isWhole) return;
      const deletion = await lastDeletion(client, key, revision || (header?.revision ?? 0));
      if (deletion === undefined) return;
      yield Event.create({ type: EventType.Delete, kv: { key, modRevision: deletion } });
      revision = deletion - 1;
    }
  } catch (error) {
    if ((error as { kind?: unknown }).kind !== "Compacted") throw error;
  }
}

/** Returns the revision of a key's last deletion up to `before`. The key must not exist at `before`. */
async function lastDeletion(client: CtlClient, key: Uint8Array, before: number): Promise<number | undefined> {
  let from = before + 1;
  for (let count = SEARCH_REVISIONS; from > 1; count *= SEARCH_GROWTH) {
    from = Math.max(1, from - count);
    const { deletion, isOldest } = await searchFrom(from);
    if (deletion !== undefined || isOldest) return deletion;
  }
  return undefined;

  async function searchFrom(startRevision: number): Promise<{ deletion?: number | undefined; isOldest?: boolean }> {
    const watcher = client.kv.watch({ key, startRevision });
    const timer = setInterval(() => watcher.requestProgress(), PROGRESS_INTERVAL_MS);
    let deletion: number | undefined;
    try {
      for await (const response of watcher) {
        if (response.compactRevision > 0) return { ...(await searchFrom(response.compactRevision)), isOldest: true };
        throwIfCanceled(response);
        for (const { type, kv } of response.events) {
          const revision = kv?.modRevision ?? 0;
          if (revision > before) return { deletion };
          if (type === EventType.Delete) deletion = revision;
        }
        if (response.events.length === 0 && (response.header?.revision ?? 0) >= before) return { deletion };
      }
      return { deletion };
    } finally {
      clearInterval(timer);
    }
  }
}
