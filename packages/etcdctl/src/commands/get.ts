import {
  BAD_FEATURE,
  badArgs,
  ExitError,
  type Flags,
  flag,
  fromBytes,
  remarksOnResult,
  objectFlags,
  objectOptions,
} from "@etcd-ts/cli";
import type { Client } from "@etcd-ts/client";
import { canPage, hasRevisionFilter, rangePages } from "@etcd-ts/client/internal";
import {
  type Init,
  type KeyValue,
  KV,
  type RangeRequest,
  RangeResponse,
  SortOrder,
  SortTarget,
} from "@etcd-ts/client/wire";
import type { ValueReader } from "@etcd-ts/kubernetes";
import { searchFlags, searchPatterns } from "@etcd-ts/sources";
import type { Printer } from "../print/printer.ts";
import { consistencyFlag, isSerializable } from "../args/consistency.ts";
import { type CommandContext, type Connected, type CtlClient, command } from "../context.ts";
import { keyRange, requireNotBoth, requireNoRangeFlag, PREFIX_HINT } from "../args/keys.ts";
import { kindOf } from "../errors.ts";
import type { RangePages } from "../print/printer.ts";
import { fromFlags, selectedSource } from "../sources/flags.ts";

/** Large ranges are read page by page, at the revision of the first page, and printed once they are complete. */
export const get = () =>
  command("get", "[options] <key> [range_end]")
    .group("Keys", 1)
    .readsOnly()
    .summary("Get a key or a range of keys")
    .description("With -w yaml, the objects of a Kubernetes cluster are printed as by kubectl.")
    .examples(
      "etcdctl get foo",
      "etcdctl get --prefix /config/ --keys-only",
      "etcdctl get --match '/config/*/port' --grep '^80'",
      "etcdctl get foo --rev=4 -w json",
      "etcdctl get --prefix /config/ --from=/backup/etcd --to-time='1h ago'",
      "etcdctl get /registry/pods/default/web -w yaml",
    )
    .completes("key", "key")
    .takesRangeAt(0)
    .flags(
      consistencyFlag(),
      flag.string("order", "sort order: ASCEND (default) or DESCEND", {
        values: ["ASCEND", "DESCEND"],
      }),
      flag.string("sort-by", "field to sort by: CREATE, KEY, MODIFY, VALUE or VERSION", {
        values: ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"],
      }),
      flag.int64("limit", "print at most this many keys; 0 means no limit"),
      flag.bool("prefix", "select all keys that start with KEY"),
      flag.bool("from-key", "select KEY and all keys after it, in byte order"),
      flag.int64("rev", "read at this revision"),
      flag.bool("keys-only", "omit the values"),
      flag.bool("count-only", "print only the number of keys"),
      flag.bool("print-value-only", "print only values, in the simple or yaml format"),
      flag.int64("min-create-rev", "omit keys created before this revision", { isExtra: true }),
      flag.int64("max-create-rev", "omit keys created after this revision", { isExtra: true }),
      flag.int64("min-mod-rev", "omit keys last modified before this revision", { isExtra: true }),
      flag.int64("max-mod-rev", "omit keys last modified after this revision", { isExtra: true }),
      flag.bool("stream", "read an unsorted range with one RangeStream call, which etcd has since 3.7", {
        isExtra: true,
      }),
      ...searchFlags(),
      ...objectFlags(),
      flag.bool("show-managed-fields", "with -w yaml, keep metadata.managedFields of Kubernetes objects", {
        isExtra: true,
      }),
      ...fromFlags(),
    )
    .run(async (context, args) => {
      const { flags } = context;
      const patterns = searchPatterns(flags);
      const isSearch = patterns.match !== undefined || patterns.grep !== undefined;
      const selection = selectedSource(context);
      const request = rangeRequest(flags, isSearch && args.length === 0 ? [""] : args, { isSearch });
      const valueOnly = flags.bool("print-value-only") || flags.bool("for-apply");
      const options = { valueOnly, managedFields: flags.bool("show-managed-fields") };
      const check = (printer: Printer): void => {
        if (flags.bool("count-only") && !printer.has("count")) {
          throw badArgs("--count-only is only for `--write-out=fields`");
        }
        if (valueOnly && !printer.has("values")) {
          throw badArgs("print-value-only is only for `--write-out=simple`");
        }
      };
      if (isSearch || selection) {
        if (isSearch && flags.bool("stream")) throw badArgs("--match and --grep read in pages; omit --stream");
        context.io.handOver?.();
        context.savedContext();
        const reader = await valueReader(context);
        const job = {
          selection,
          patterns,
          options,
          check,
          plain: reader?.plain,
          readable: readableWith(context, reader),
        };
        const { getFromSource } = await import("./get-from-source.ts");
        const first = await getFromSource(context, request, job);
        // `--match leader` finds only a key of that very name.
        if (
          !first &&
          !flags.bool("count-only") &&
          remarksOnResult(context.io) &&
          /^[^*]+$/.test(patterns.match ?? "")
        ) {
          return context.io.err.write(
            "No keys found. A glob must match the whole key; begin and end it with * for a part.\n",
          );
        }
        return flags.bool("count-only") ? undefined : printResultHint(context, request, first);
      }
      // RangeStream cannot sort.
      const streaming = flags.bool("stream") && !request.sortOrder ? await context.connectFully() : undefined;
      await using connected = streaming ?? (await context.connect());
      const { client, printer, timeoutMs } = connected;
      const readable = readableWith(context, await valueReader(context));
      const printAtOnce = async (): Promise<KeyValue | undefined> => {
        const response = streaming
          ? await streamedRange(streaming, request)
          : await client.call(KV.methods.range, request, { timeoutMs, timesOutOnSilence: true });
        check(printer);
        printer.print("get", readable(response), options);
        return response.kvs[0];
      };
      const { pagedRange } = printer;
      // To sort or filter, etcd loads the whole rest of the range, so each page would cost it as much as one request.
      if (streaming || !pagedRange || !canPage(request) || hasRevisionFilter(request))
        return await printResultHint(context, request, await printAtOnce());
      // --consistency=s must work on a learner and without a quorum, so no page may be linearizable.
      // A signal would load the full client, and the end of the command ends its calls anyway.
      const call: Client["call"] = (method, page, given) =>
        client.call(method, request.serializable ? { ...page, serializable: true } : page, {
          ...given,
          signal: undefined,
        });
      let pages: RangePages | undefined;
      const printInPages = async (): Promise<KeyValue | undefined> => {
        let end = { more: false, count: 0 };
        let first: KeyValue | undefined;
        for await (const page of rangePages({ call }, request, { timeoutMs })) {
          if (!pages) check(printer);
          pages ??= pagedRange(options);
          pages.page(readable(page));
          first ??= page.kvs[0];
          end = page;
        }
        pages?.end(end);
        return first;
      };
      const first = await printer.holding(printInPages).catch((error: unknown) => {
        // The revision of the first page is gone, or the next member lacks it. One request has no such risk.
        const isLost = kindOf(error) === "Compacted" || kindOf(error) === "FutureRevision";
        if (isLost && pages) return printAtOnce();
        throw error;
      });
      await printResultHint(context, request, first);
    });

/** Returns what applies --encryption-config and --for-apply; undefined if values are printed as they are stored. */
async function valueReader({ flags }: CommandContext): Promise<ValueReader | undefined> {
  const options = objectOptions(flags);
  return options && (await import("@etcd-ts/kubernetes")).openValueReader(options);
}

function readableWith({ io }: CommandContext, read: ValueReader | undefined): (range: RangeResponse) => RangeResponse {
  if (!read) return (range) => range;
  const note = (line: string): void => io.err.write(`${line}\n`);
  return (range) => ({ ...range, kvs: range.kvs.map((kv) => ({ ...kv, value: read(kv.key, kv.value, note) })) });
}

/** Merges the chunks of RangeStream. Only the last one has the header, which some formats print first. */
async function streamedRange({ client, timeoutMs }: Connected<CtlClient>, request: Init<RangeRequest>) {
  const kvs: KeyValue[] = [];
  let last = RangeResponse.create();
  for await (const { rangeResponse } of client.serverStream(KV.methods.rangeStream, request, { timeoutMs })) {
    if (!rangeResponse) continue;
    for (const kv of rangeResponse.kvs) kvs.push(kv);
    last = rangeResponse;
  }
  return { ...last, kvs };
}

/** On a terminal, reports that no keys were found, or suggests `-w yaml` for binary Kubernetes objects. */
async function printResultHint(
  context: CommandContext,
  { key, rangeEnd }: Init<RangeRequest>,
  first: KeyValue | undefined,
): Promise<void> {
  const { io } = context;
  if (!remarksOnResult(io) || !(await context.printer()).isForPeople) return;
  const looksLikePrefix = key !== undefined && !rangeEnd?.length && /[/*]$/.test(fromBytes(key));
  if (!first) io.err.write(`No keys found.${looksLikePrefix ? ` ${PREFIX_HINT}` : ""}\n`);
  else if (fromBytes(first.value.subarray(0, 4)) === "k8s\0")
    io.err.write("Kubernetes objects are readable with: -w yaml\n");
}

const ORDERS: Readonly<Record<string, number>> = { "": 0, ASCEND: 1, DESCEND: 2 };
const TARGETS: Readonly<Record<string, number>> = { "": 0, KEY: 0, VERSION: 1, CREATE: 2, MODIFY: 3, VALUE: 4 };

/**
 * Returns the request for the arguments and flags of `get`. A search takes a single key as a prefix.
 * @param own undefined in a transaction
 * @throws ExitError
 */
export function rangeRequest(flags: Flags, args: readonly string[], own?: { isSearch: boolean }): Init<RangeRequest> {
  const isSearch = own?.isSearch ?? false;
  if (!isSearch && (flags.changed("match") || flags.changed("grep"))) {
    throw badArgs("--match and --grep cannot be used in a transaction");
  }
  const other = !own && fromFlags().find((each) => flags.changed(each.name()));
  if (other) throw badArgs(`--${other.name()} cannot be used in a transaction`);
  const [key, end] = args;
  if (key === undefined) throw badArgs("get command needs one argument as key and an optional argument as range_end");
  const prefix = flags.bool("prefix");
  const fromKey = flags.bool("from-key");
  requireNotBoth(prefix, fromKey, "`--prefix` and `--from-key`");
  requireNotBoth(flags.bool("keys-only"), flags.bool("count-only"), "`--keys-only` and `--count-only`");
  const serializable = isSerializable(flags);
  if (end !== undefined) requireNoRangeFlag(prefix || fromKey);
  const order = ORDERS[flags.string("order").toUpperCase()];
  if (order === undefined) throw new ExitError(BAD_FEATURE, `bad sort order ${flags.string("order")}`);
  const target = TARGETS[flags.string("sort-by").toUpperCase()];
  if (target === undefined) throw new ExitError(BAD_FEATURE, `bad sort target ${flags.string("sort-by")}`);
  const [minCreateRevision, maxCreateRevision] = revisionLimits(flags, "create");
  const [minModRevision, maxModRevision] = revisionLimits(flags, "mod");
  return {
    ...keyRange(key, end, prefix || (isSearch && !fromKey && !end), fromKey),
    limit: flags.number("limit"),
    revision: Math.max(flags.number("rev"), 0),
    sortOrder: sortOrderFor(target, order),
    sortTarget: target,
    serializable,
    keysOnly: flags.bool("keys-only"),
    countOnly: flags.bool("count-only"),
    minCreateRevision,
    maxCreateRevision,
    minModRevision,
    maxModRevision,
  };
}

/**
 * Keys come in ascending order anyway, and asking for that would make the server sort. Any other field needs an
 * explicit order, because without one etcd applies the limit before it sorts.
 */
function sortOrderFor(target: number, order: number): number {
  if (order === SortOrder.Descend) return order;
  return target === SortTarget.Key ? SortOrder.None : SortOrder.Ascend;
}

/** Returns --min-KIND-rev and --max-KIND-rev (flags of etcdctl 3.6); 0 is no limit. @throws ExitError if min > max */
function revisionLimits(flags: Flags, kind: "create" | "mod"): readonly [min: number, max: number] {
  const min = Math.max(flags.number(`min-${kind}-rev`), 0);
  const max = Math.max(flags.number(`max-${kind}-rev`), 0);
  if (max > 0 && min > max) {
    const name = kind === "create" ? "CreateRev" : "ModRev";
    throw new ExitError(BAD_FEATURE, `getMin${name}(=${min}) > getMax${name}(=${max})`);
  }
  return [min, max];
}
