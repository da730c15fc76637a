// `get` with --match, --grep or --from: reads a range from a source, and prints it as `get` prints etcd's response.
import { badArgs, ERROR, ExitError } from "@etcd-ts/cli";
import { type Init, RangeRequest, RangeResponse, ResponseHeader, SortTarget } from "@etcd-ts/client/wire";
import {
  isBeforeEnd,
  type KeySource,
  onlyKey,
  openFilter,
  type Patterns,
  prefixSpan,
  restartIfCompacted,
  searchKeys,
  type Selection,
  type StoredKey,
  warnOfFolder,
  withoutValue,
} from "@etcd-ts/sources";
import { listableRange } from "../args/keys.ts";
import type { CommandContext } from "../context.ts";
import type { PrintOptions } from "../print/answers.ts";
import type { Printer } from "../print/printer.ts";
import { type ClusterKeys, clusterKeys, noteUnreadable } from "../sources/cluster-keys.ts";
import { openStored } from "../sources/stored.ts";
import { hasRevisions, orderedPages } from "./get-ordered.ts";

interface Job {
  /** Undefined for the cluster. */
  readonly selection: Selection | undefined;
  readonly patterns: Patterns;
  /** Decrypts a value for the search. */
  readonly plain: ((key: Uint8Array, value: Uint8Array) => Uint8Array) | undefined;
  readonly options: PrintOptions;
  /** Prepares the values that are printed. */
  readonly readable: (range: RangeResponse) => RangeResponse;
  /** Checks the flags against the output format. */
  readonly check: (printer: Printer) => void;
}

/** Returns the first key that it has found. */
export async function getFromSource(
  context: CommandContext,
  given: Init<RangeRequest>,
  job: Job,
): Promise<StoredKey | undefined> {
  const { selection, patterns, plain, options, readable, check } = job;
  const request = RangeRequest.create({ ...given, ...listableRange(RangeRequest.create(given)) });
  const isSearch = (patterns.match ?? patterns.grep) !== undefined;
  const isSorted = request.sortOrder !== 0 || request.sortTarget !== 0;
  if (isSearch && isSorted)
    throw badArgs("--match and --grep print keys in ascending order only; omit --order and --sort-by");
  if (request.key.length === 0) throw new ExitError(ERROR, "etcdserver: key is not provided");
  const filter = await openFilter(patterns);
  const readValue = plain && filter.needsValues ? ({ key, value }: StoredKey) => plain(key, value) : undefined;
  const limit = request.limit > 0 && !request.countOnly ? request.limit : Number.POSITIVE_INFINITY;
  const keysOnly = request.keysOnly || request.countOnly;
  let first: StoredKey | undefined;

  const print = async (
    printer: Printer,
    source: KeySource,
    revision: number,
    header: () => ResponseHeader | undefined,
  ) => {
    const total = { count: 0, more: false };
    const pages = printer.pagedRange?.(options);
    const all: StoredKey[] = [];
    const responseOf = (kvs: StoredKey[]) => {
      const shown = request.countOnly ? [] : keysOnly ? kvs.map(withoutValue) : kvs;
      first ??= shown[0];
      return readable(RangeResponse.create({ header: header(), kvs: shown, ...total }));
    };
    // etcd counts the whole range, whatever the limit. A search counts what it prints.
    if (!isSearch) total.count = (await source.read({ ...request, revision, limit: 1, keysOnly: true })).count;
    async function* inKeyOrder(): AsyncGenerator<{ readonly kvs: readonly StoredKey[]; readonly more: boolean }> {
      let taken = 0;
      for await (const page of searchKeys(source, { ...request, revision, filter, keysOnly, readValue })) {
        const found = page.kvs.filter((stored) => hasRevisions(stored, request));
        const kvs = found.slice(0, limit - taken);
        taken += kvs.length;
        if (isSearch) total.count = taken;
        yield { kvs, more: kvs.length < found.length };
        if (kvs.length < found.length) return;
      }
    }
    const found = isSorted ? orderedPages(source, { ...request, revision }) : inKeyOrder();
    for await (const { kvs, more } of isSearch || !request.countOnly ? found : []) {
      total.more = more;
      // Without a copy, each key would keep its whole page in memory.
      if (pages) pages.page(responseOf([...kvs]));
      else for (const each of kvs) all.push({ ...each, key: Buffer.from(each.key), value: Buffer.from(each.value) });
    }
    if (pages && (isSearch || !request.countOnly)) pages.end(total);
    else printer.print("get", responseOf(all), options);
  };
  const checked = (printer: Printer): Printer => {
    check(printer);
    printer.require("get");
    return printer;
  };

  if (selection) {
    const printer = checked(await context.printer());
    const { key, rangeEnd } = request;
    const mayBeFolder = !given.rangeEnd?.length;
    // A reversed range has no keys, and its search reads only the first one, to learn the revision.
    const range = isBeforeEnd(key, rangeEnd) ? { key, rangeEnd } : onlyKey(key);
    const scope = mayBeFolder ? prefixSpan(key) : range;
    const omitsValues = keysOnly && request.sortTarget !== SortTarget.Value && !filter.needsValues;
    await using source = await openStored(context.io, selection, {
      scope,
      use: "state",
      acceptsDamage: true,
      omitsValues,
    });
    const { clusterId = "0" } = source.about;
    const header = ResponseHeader.create({
      revision: (await source.revisions()).last,
      clusterId: BigInt(`0x${clusterId}`),
    });
    await printer.holding(() => print(printer, source, 0, () => header));
    if (mayBeFolder && !first) await warnOfFolder(context.io.err, source, { key, verb: "get" });
  } else {
    // A refusal is expected for a user who may read only some keys, so failed attempts are not logged.
    await using connected = await context.connect({ isProbe: true });
    const printer = checked(connected.printer);
    let source!: ClusterKeys;
    await restartIfCompacted(request.revision, () => {
      source = clusterKeys(context.flags, connected, { serializable: request.serializable });
      return printer.holding(() => print(printer, source, request.revision, () => source.header));
    });
    noteUnreadable(context.io, source);
  }
  const note = filter.note();
  if (note) context.io.err.write(`${note}\n`);
  return first;
}
