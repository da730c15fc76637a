// Finds the revision from which a namespace or an object is brought back. Kubernetes marks an object with a
// deletionTimestamp, deletes what is in it or what it owns, and only then deletes its key. So the last whole state is the
// one before the first write with that mark.
import { ERROR, ExitError, terminalText, toBytes } from "@etcd-ts/cli";
import { hasRole } from "../churn/index.ts";
import { type Encryption, isKms, labelOf } from "../encryption.ts";
import { keyOf, namespaceKey, type Place, placeOf, placeText, prefixesOf } from "../keys.ts";
import { describe } from "./stored.ts";

/** What a rescue brings back: a Namespace with all that is in it, or another object with all that it owns. */
export interface Target {
  readonly place: Place;
  /** The cluster has it, perhaps as a new object of the same name, so that the latest state is not the one to restore. */
  readonly isPresent: boolean;
  /** The cluster has it, and its deletion has begun. */
  readonly isTerminating?: boolean | undefined;
}

/** A write of a key; without a value, its deletion. */
export interface Write {
  readonly revision: number;
  readonly value: Uint8Array | undefined;
}

export type Writes = AsyncIterable<Write> | Iterable<Write>;

/** The revisions that one source has. */
export interface History {
  /** For messages. */
  readonly name: string;
  /** The latest revision. */
  readonly revision: number;
  /** Yields the writes of a key up to a revision, newest first. */
  writesOf(key: string, revision: number): Writes;
  /** The oldest revision. */
  readonly first: number;
}

export interface Moment {
  readonly revision: number;
  /** A line that says which moment this is. */
  readonly text: string;
  /** The source shows no deletion of the target, so this is its latest revision. */
  readonly isLatest?: boolean;
}

/** The source does not have the target in a state that can be restored; an earlier part of a backup may. */
export class NoMomentError extends ExitError {
  /** The source begins in the middle of the deletion. */
  readonly isCut: boolean;

  constructor(message: string, isCut = false) {
    super(ERROR, terminalText(message));
    this.isCut = isCut;
  }
}

export const isNamespace = ({ resource }: Place): boolean => resource === "namespaces";

/** Returns the namespace that holds what a rescue brings back; empty if that may be anywhere. */
export const scopeOf = (place: Place): string => (isNamespace(place) ? place.name : place.namespace);

/** Returns a test for the keys that a rescue of this place may need. Events are not worth restoring. */
export function inScopeOf(target: Place): (key: string) => boolean {
  const [own, scope, prefixes] = [
    [keyOf(target), namespaceKey(target.prefix, target.namespace)],
    scopeOf(target),
    prefixesOf(target.prefix),
  ];
  return (key) => {
    const place = placeOf(key, prefixes);
    return (
      own.includes(key) ||
      (place !== undefined && !hasRole(place, "neverRestored") && [place.namespace, ""].includes(scope))
    );
  };
}

function isWhole(place: Place, { value }: Write, encryption: Encryption): boolean {
  if (!value) return false;
  const stored = describe(keyOf(place), place, value, encryption);
  // Other objects are seldom marked before their deletion; a namespace always is.
  if (stored?.isOpaque && isNamespace(place)) {
    if (!isKms(labelOf(value))) encryption.decrypt(toBytes(stored.key), value);
    throw new ExitError(ERROR, `${placeText(place)} is encrypted with KMS, so its deletion cannot be found`);
  }
  return !stored?.isTerminating;
}

/**
 * Returns the revision just before the last deletion began; undefined if the writes show none. Unless the target is
 * present, a deletion counts only if the object has not been made again since.
 */
async function beforeDeletion(
  writes: Writes,
  { place, isPresent }: Target,
  encryption: Encryption,
): Promise<number | undefined> {
  let found: number | undefined;
  for await (const write of writes) {
    if (!isWhole(place, write, encryption)) found = write.revision - 1;
    else if (found !== undefined || !isPresent) break;
  }
  return found;
}

/**
 * Returns the moment to restore, at which neither the target nor its namespace is being deleted.
 * @param given the revision that the user has chosen
 * @throws ExitError
 */
export async function findMoment(
  history: History,
  target: Target,
  { encryption, given }: { readonly encryption: Encryption; readonly given: number | undefined },
): Promise<Moment> {
  const { place } = target;
  const name = placeText(place);
  const before = (each: Place, revision: number, isPresent = false): Promise<number | undefined> =>
    beforeDeletion(history.writesOf(keyOf(each), revision), { place: each, isPresent }, encryption);
  const end = given ?? history.revision;
  const own = await before(place, end, target.isPresent && given === undefined);
  const around = { ...place, resource: "namespaces", namespace: "", name: place.namespace };
  // A source cannot show the namespace at a revision that it no longer has.
  const canLook = place.namespace !== "" && (own === undefined || own >= history.first);
  const found = (canLook ? await before(around, own ?? end) : undefined) ?? own;
  if (found === undefined) {
    const reason = given === undefined ? `, the latest in ${history.name}, which shows no deletion of it` : "";
    return {
      revision: end,
      text: terminalText(`Restoring ${name} as of revision ${end}${reason}.`),
      isLatest: given === undefined,
    };
  }
  const subject = found === own ? name : placeText(around);
  if (given !== undefined) {
    const cure = `its deletion began at revision ${found + 1} or earlier; omit --rev and --to-time to restore the state just before the deletion`;
    throw new ExitError(ERROR, terminalText(`${subject} was terminating or gone at revision ${given}: ${cure}`));
  }
  if (found < history.first) {
    const problem = `${subject} was already terminating or gone at the oldest revision in ${history.name}`;
    throw new NoMomentError(`${problem}: use --from with a backup or snapshot from before revision ${found + 1}`, true);
  }
  const deletion = found === own ? "its deletion" : `the deletion of ${subject}`;
  const text = `Restoring ${name} as of revision ${found}, just before ${deletion} began.`;
  return { revision: found, text: terminalText(text) };
}

/** Says that a source does not have the target. */
export function notFoundError({ place }: Target, history: Pick<History, "name">, revision: number): NoMomentError {
  const hint = scopeOf(place) === "" ? "; an object in a namespace needs --namespace" : "";
  const cure = "check the name, or use --from with a backup or snapshot from before the deletion";
  return new NoMomentError(`${placeText(place)} is not in ${history.name} at revision ${revision}: ${cure}${hint}`);
}
