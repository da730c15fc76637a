// `get --match` and `--grep`: reads a range in pages, and prints the keys that match as `get` prints a range.
import { badArgs } from "@etcd-ts/cli";
import { openFilter, type Patterns, type StoredKey, searchKeys } from "@etcd-ts/sources";
import { type Init, RangeRequest, RangeResponse } from "@etcd-ts/client/wire";
import type { CommandContext } from "../context.ts";
import type { PrintOptions } from "../print/answers.ts";
import { clusterSource, noteUnreadable } from "./cluster-source.ts";

interface SearchJob {
  readonly patterns: Patterns;
  /** Empty if values are searched as they are stored. */
  readonly encryptionConfig: string;
  readonly options: PrintOptions;
  /** Prepares the values that are printed. */
  readonly readable: (range: RangeResponse) => RangeResponse;
  /** Checks the flags against the output format. */
  readonly check: (format: string) => void;
}

const NO_VALUE = new Uint8Array(0);

/** Returns the first key that it has found. */
export async function printSearch(
  context: CommandContext,
  given: Init<RangeRequest>,
  { patterns, encryptionConfig, options, readable, check }: SearchJob,
): Promise<StoredKey | undefined> {
  const request = RangeRequest.create(given);
  if (request.sortOrder !== 0 || request.sortTarget !== 0) {
    throw badArgs("--match and --grep print keys in ascending order only; omit --order and --sort-by");
  }
  const filter = await openFilter(patterns);
  const readValue = encryptionConfig === "" ? undefined : await decrypter(encryptionConfig);
  // A refusal is expected for a user who may read only some keys, so failed attempts are not logged.
  await using connected = await context.connect({ isProbe: true });
  const { printer } = connected;
  check(printer.format);
  printer.require("get");
  const source = clusterSource(context.flags, connected, request);
  const limit = request.limit > 0 && !request.countOnly ? request.limit : Number.POSITIVE_INFINITY;
  const keysOnly = request.keysOnly || request.countOnly;
  const total = { count: 0, more: false };
  let first: StoredKey | undefined;
  await printer.holding(async () => {
    const pages = printer.pagedRange?.(options);
    const all: StoredKey[] = [];
    const responseOf = (kvs: StoredKey[]) => readable(RangeResponse.create({ header: source.header, kvs, ...total }));
    for await (const page of searchKeys(source, { ...request, filter, keysOnly, readValue })) {
      const found = page.kvs.filter((stored) => hasRevisions(stored, request));
      const taken = found.slice(0, limit - total.count);
      total.count += taken.length;
      total.more = taken.length < found.length;
      const kvs = request.countOnly ? [] : keysOnly ? taken.map((each) => ({ ...each, value: NO_VALUE })) : taken;
      first ??= kvs[0];
      // Without a copy, each key would keep its whole page in memory.
      if (pages) pages.page(responseOf(kvs));
      else for (const each of kvs) all.push({ ...each, key: Buffer.from(each.key), value: Buffer.from(each.value) });
      if (total.more) break;
    }
    if (pages) pages.end(total);
    else printer.print("get", responseOf(all), options);
  });
  noteUnreadable(context.io, source);
  return first;
}

const isWithin = (revision: number, min: number, max: number): boolean =>
  revision >= min && (max === 0 || revision <= max);

const hasRevisions = ({ createRevision, modRevision }: StoredKey, request: RangeRequest): boolean =>
  isWithin(createRevision, request.minCreateRevision, request.maxCreateRevision) &&
  isWithin(modRevision, request.minModRevision, request.maxModRevision);

async function decrypter(encryptionConfig: string): Promise<(stored: StoredKey) => Uint8Array> {
  const { openValueReader } = await import("@etcd-ts/kubernetes");
  const read = await openValueReader({ encryptionConfig, isForApply: false });
  return ({ key, value }) => read(key, value);
}
