// Finds the keys of a deleted namespace or Kubernetes object in a source, as they were before the deletion began.
import { ERROR, ExitError, fromBytes, terminalText, toBytes } from "@etcd-ts/cli";
import {
  type Encryption,
  findMoment,
  type History,
  holdsOthers,
  inScopeOf,
  keyOf,
  NoMomentError,
  notFoundError,
  type Place,
  placeText,
  prefixesOf,
  type Target,
  unmarked,
} from "@etcd-ts/kubernetes";
import {
  CompactedError,
  eachKey,
  eachListedKey,
  keyHistory,
  type KeySpool,
  partsOf,
  prefixSpan,
  readKey,
  type Source,
  type StoredKey,
} from "@etcd-ts/sources";
import type { WantedKey } from "../changes/wanted.ts";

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
  /** The source begins in the middle of the deletion. */
  readonly isCut?: boolean;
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
  const { target, encryption, spool, report } = search;
  const { first: revision } = await source.revisions();
  if (!failure?.isCut || !(await readKey(source, toBytes(keyOf(target.place)), revision))) throw failure;
  const keys = await keysInScope(source, target.place, revision);
  // An empty namespace is not what was lost.
  if (holdsOthers(target.place) && keys.length === 1) throw failure;
  await source.announce?.(revision);
  report(
    terminalText(
      `Restoring ${placeText(target.place)} as of revision ${revision}, the oldest in ${source.about.name}.`,
    ),
  );
  return {
    keys: await statesOf(source, keys, revision, { spool, unmarksWith: encryption }),
    revision,
    isLatest: false,
    isCut: true,
  };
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
    first,
  };
  try {
    const moment = await findMoment(history, target, { encryption, given });
    const { revision, text } = moment;
    await source.announce?.(isLatest && revision === last ? 0 : revision);
    if (!(await readKey(source, toBytes(own), revision))) throw notFoundError(target, history, revision);
    report(text);
    const keys = await statesOf(source, await keysInScope(source, target.place, revision), revision, search);
    return { keys, revision, isLatest: moment.isLatest ?? false };
  } catch (error) {
    if (!(error instanceof CompactedError) || source.about.kind !== "cluster") throw error;
    const what = given === undefined ? "the revision before the deletion" : `revision ${given}`;
    throw new ExitError(ERROR, `${what} has been compacted: use --from with a backup or snapshot`);
  }
}

/** Lists the keys that a rescue of a place may need. */
async function keysInScope(source: Source, place: Place, revision: number): Promise<Uint8Array[]> {
  const isInScope = inScopeOf(place);
  const keys: Uint8Array[] = [];
  for (const range of prefixesOf(place.prefix).map((each) => prefixSpan(toBytes(`${each}/`)))) {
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

/**
 * Returns those of the keys that exist at a revision.
 * @param keys in byte order
 * @param options.unmarksWith given if the deletion of the objects had begun by that revision
 */
export async function statesOf(
  source: Source,
  keys: readonly Uint8Array[],
  revision: number,
  { spool, unmarksWith }: { readonly spool: KeySpool; readonly unmarksWith?: Encryption | undefined },
): Promise<WantedKey[]> {
  const found: WantedKey[] = [];
  const ttls = new Map<bigint, number | undefined>();
  for await (const stored of eachListedKey(source, keys, revision)) {
    const value = unmarksWith ? unmarked(stored.key, stored.value, unmarksWith) : stored.value;
    found.push(new SpooledKey({ ...stored, value }, spool, ttls));
    ttls.set(stored.lease, undefined);
  }
  // The cluster's own leases cannot be granted again.
  const leases = source.about.kind === "cluster" ? [] : [...ttls.keys()];
  const granted = await source.grantedTtls(leases, revision);
  for (const [at, id] of leases.entries()) ttls.set(id, granted[at] || undefined);
  return found;
}
