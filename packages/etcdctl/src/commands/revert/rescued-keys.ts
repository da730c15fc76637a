// Finds the keys of a deleted namespace or Kubernetes object in a source, as they were before the deletion began.
import { ERROR, ExitError, fromBytes, toBytes } from "@etcd-ts/cli";
import {
  type Encryption,
  findMoment,
  type History,
  inScopeOf,
  keyOf,
  NoMomentError,
  notFoundError,
  type Place,
  prefixesOf,
  type Target,
} from "@etcd-ts/kubernetes";
import {
  ALL_KEYS,
  CompactedError,
  eachKey,
  eachListedKey,
  keyHistory,
  type KeySpan,
  type KeySpool,
  overlap,
  partsOf,
  readKey,
  type Source,
  type StoredKey,
} from "@etcd-ts/sources";
import { prefixRange } from "../../args/keys.ts";
import type { WantedKey } from "../../changes/index.ts";

export interface Search {
  readonly target: Target;
  readonly encryption: Encryption;
  /** The revision that the user has chosen, 0 for the one at which the source was opened; undefined to find it. */
  readonly given: number | undefined;
  /** Receives the values. */
  readonly spool: KeySpool;
  report(line: string): void;
}

export interface Rescued {
  readonly keys: readonly WantedKey[];
  readonly revision: number;
  /** The source shows no deletion of the target. */
  readonly isLatest: boolean;
}

/** Returns the keys that a rescue may need, and says of which revision they are. @throws ExitError */
export async function rescuedKeys(source: Source, search: Search): Promise<Rescued> {
  let failure: NoMomentError | undefined;
  // The deletion may have happened in a gap of a backup; the part before it then has the last known state.
  for await (const part of partsOf(source)) {
    try {
      return await keysOfPart(part, search, part === source);
    } catch (error) {
      if (!(error instanceof NoMomentError) || search.given !== undefined) throw error;
      failure ??= error;
    }
  }
  throw failure;
}

async function keysOfPart(source: Source, search: Search, isLatest: boolean): Promise<Rescued> {
  const { target, encryption, report } = search;
  const own = keyOf(target.place);
  const { first, last } = await source.revisions();
  const given = search.given === 0 ? last : search.given;
  const history: History = {
    name: isLatest ? source.about.name : `${source.about.name} before a gap`,
    revision: last,
    async *writesOf(key, to) {
      // A repository must load a base snapshot to read a revision, and the deletion has not named that revision yet.
      const searchesChanges = source.about.kind === "repository" && key === own && given === undefined;
      for await (const { revision, stored } of keyHistory(source, toBytes(key), {
        to,
        isWhole: true,
        searchesChanges,
      })) {
        yield { revision, value: stored?.value };
      }
    },
    has: (revision) => revision >= first,
  };
  try {
    const moment = await findMoment(history, target, { encryption, given });
    const { revision, text } = moment;
    await source.announce?.(isLatest && revision === last ? 0 : revision);
    if (!(await readKey(source, toBytes(own), revision))) throw notFoundError(target, history, revision);
    report(text);
    const keys = await statesOf(source, await keysInScope(source, target.place, revision), revision, search.spool);
    return { keys, revision, isLatest: moment.isLatest ?? false };
  } catch (error) {
    if (!(error instanceof CompactedError) || source.about.kind !== "cluster") throw error;
    const what = given === undefined ? "the revision before the deletion" : `revision ${given}`;
    throw new ExitError(ERROR, `${what} has been compacted: use --from with a backup or snapshot`);
  }
}

/** Lists the keys that a rescue of a place may need. @param span the keys that the source has */
export async function keysInScope(
  source: Source,
  place: Place,
  revision: number,
  span: KeySpan = ALL_KEYS,
): Promise<Uint8Array[]> {
  const isInScope = inScopeOf(place);
  const keys: Uint8Array[] = [];
  for (const range of prefixesOf(place.prefix).flatMap(
    (each) => overlap(prefixRange(toBytes(`${each}/`)), span) ?? [],
  )) {
    for await (const { key } of eachKey(source, range, { revision, keysOnly: true })) {
      if (isInScope(fromBytes(key))) keys.push(Buffer.from(key));
    }
  }
  return keys;
}

/** A key whose value stays in a spool until it is needed. */
class SpooledKey implements WantedKey {
  readonly key: Uint8Array;
  readonly #spool: KeySpool;
  readonly #number: number;
  /** Granted time to live, by lease. */
  readonly #ttls: ReadonlyMap<bigint, number | undefined>;

  constructor(stored: StoredKey, spool: KeySpool, ttls: ReadonlyMap<bigint, number | undefined>) {
    this.key = Buffer.from(stored.key);
    this.#spool = spool;
    this.#number = spool.add(stored);
    this.#ttls = ttls;
  }

  get state(): WantedKey["state"] {
    const { value, lease } = this.#spool.read(this.#number);
    return { value, lease, grantedTtl: this.#ttls.get(lease) };
  }
}

/** Returns those of the keys that exist at a revision. @param keys in byte order */
export async function statesOf(
  source: Source,
  keys: readonly Uint8Array[],
  revision: number,
  spool: KeySpool,
): Promise<WantedKey[]> {
  const found: WantedKey[] = [];
  const ttls = new Map<bigint, number | undefined>();
  for await (const stored of eachListedKey(source, keys, revision)) {
    found.push(new SpooledKey(stored, spool, ttls));
    ttls.set(stored.lease, undefined);
  }
  // The cluster's own leases cannot be granted again.
  const leases = source.about.kind === "cluster" ? [] : [...ttls.keys()];
  const granted = await source.grantedTtls(leases, revision);
  for (const [at, id] of leases.entries()) ttls.set(id, granted[at] || undefined);
  return found;
}
