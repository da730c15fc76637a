// The objects that a running cluster has now: all keys, listed once, and the values that are asked for.
import { badArgs, ERROR, ExitError, terminalText, toBytes } from "@etcd-ts/cli";
import type { Encryption } from "../encryption.ts";
import {
  clusterPlace,
  DEFAULT_PREFIX,
  directoryOf,
  isKubernetesValue,
  keyOf,
  namespaceKey,
  type Place,
  placeOf,
  prefixesOf,
  USUAL_PREFIXES,
} from "../keys.ts";
import { builtInResource, groupOf, nameAndGroup, pluralOf } from "../kinds.ts";
import { storedObject } from "../object.ts";
import { type KubernetesObject, listAt, textAt } from "../values.ts";
import { describe, groupBy, listText, type Stored } from "./stored.ts";

export interface ListedKey {
  readonly key: string;
  readonly createRevision: number;
  readonly modRevision: number;
}

/** The calls to etcd that a rescue needs. */
export interface KeyReader {
  /** Returns the keys with a prefix, in order. */
  list(prefix: string): Promise<readonly ListedKey[]>;
  /** Returns the values of keys, undefined for a missing one. */
  read(keys: readonly string[]): Promise<readonly (Uint8Array | undefined)[]>;
  /** Like `read`, at a revision; undefined if that has been compacted. */
  readAt(keys: readonly string[], revision: number): Promise<readonly (Uint8Array | undefined)[] | undefined>;
  /** Puts or, without a value, deletes a key. */
  write(key: string, value: Uint8Array | undefined): Promise<void>;
}

export interface PlacedKey extends ListedKey {
  readonly place: Place;
}

/** Values in one request. Each may be larger than a megabyte. */
export const READ_KEYS = 64;

/** Returns the prefixes of the control planes in a store. Each has the namespace `default`, which cannot be deleted. */
async function findPrefixes(reader: KeyReader, keys: readonly Pick<ListedKey, "key">[]): Promise<string[]> {
  const END = "/namespaces/default";
  const candidates = keys.map(({ key }) => key).filter((key) => key.endsWith(END));
  const values = await reader.read(candidates);
  const isNamespace = (value: Uint8Array | undefined): boolean => {
    const object = value && storedObject(value);
    return object ? object["kind"] === "Namespace" : value !== undefined && isKubernetesValue(value);
  };
  return candidates.filter((_, i) => isNamespace(values[i])).map((key) => key.slice(0, -END.length));
}

/**
 * Returns the prefix of the control plane that has a key, for a user who may not list all keys.
 * @param isDenied tells a missing permission, which is expected above that prefix
 */
export async function findPrefixOf(
  reader: KeyReader,
  key: string,
  isDenied: (error: unknown) => boolean,
): Promise<string | undefined> {
  for (const { index } of key.matchAll(/\//g)) {
    const prefix = key.slice(0, index);
    if (!placeOf(key, [prefix])) continue;
    try {
      if ((await findPrefixes(reader, [{ key: namespaceKey(prefix, "default") }])).length > 0) return prefix;
    } catch (error) {
      if (!isDenied(error)) throw error;
    }
  }
  return undefined;
}

export class Cluster {
  readonly reader: KeyReader;
  readonly encryption: Encryption;
  /** The prefixes of the control planes that were named or found; else the default. */
  readonly #found: readonly string[];
  readonly #prefixes: readonly string[];
  readonly #keys = new Map<string, PlacedKey>();
  readonly #byDirectory: Map<string, PlacedKey[]>;
  readonly #described = new Map<string, Stored | undefined>();
  readonly #owning = new Map<string, string | undefined>();

  private constructor(reader: KeyReader, encryption: Encryption, found: readonly string[], keys: readonly ListedKey[]) {
    this.reader = reader;
    this.encryption = encryption;
    this.#found = found.length > 0 ? found : [DEFAULT_PREFIX];
    this.#prefixes = [...new Set([...found, ...USUAL_PREFIXES])].sort((a, b) => b.length - a.length);
    for (const each of keys) {
      const place = this.placeOf(each.key);
      if (place) this.#keys.set(each.key, { ...each, place });
    }
    this.#byDirectory = groupBy(this.#keys.values(), ({ place }) => directoryOf(place));
  }

  /** @param prefix the API server's --etcd-prefix; undefined to find it */
  static async read(reader: KeyReader, encryption: Encryption, prefix: string | undefined): Promise<Cluster> {
    if (prefix === undefined) {
      const keys = await reader.list("");
      return new Cluster(reader, encryption, await findPrefixes(reader, keys), keys);
    }
    const lists = await Promise.all(prefixesOf(prefix).map((each) => reader.list(`${each}/`)));
    return new Cluster(reader, encryption, [prefix], lists.flat());
  }

  /** The prefix of the only control plane. @throws ExitError if there are several */
  get prefix(): string {
    const [only = DEFAULT_PREFIX, ...others] = this.#found;
    if (others.length === 0) return only;
    const names = terminalText(listText(this.#found));
    throw badArgs(`this etcd holds several clusters of Kubernetes, under ${names}: choose one with --etcd-prefix`);
  }

  placeOf(key: string): Place | undefined {
    return placeOf(key, this.#prefixes);
  }

  has(key: string): boolean {
    return this.#keys.has(key);
  }

  listed(key: string): PlacedKey | undefined {
    return this.#keys.get(key);
  }

  get keys(): Iterable<PlacedKey> {
    return this.#keys.values();
  }

  keysOf(resource: Pick<Place, "prefix" | "resource">): readonly PlacedKey[] {
    return this.#byDirectory.get(directoryOf(resource)) ?? [];
  }

  /** Returns the objects that exist at these keys. */
  async objects(keys: readonly string[]): Promise<Stored[]> {
    const unread = [...new Set(keys)].filter((key) => this.has(key) && !this.#described.has(key));
    for (let at = 0; at < unread.length; at += READ_KEYS) {
      const part = unread.slice(at, at + READ_KEYS);
      const values = await this.reader.read(part);
      for (const [i, key] of part.entries()) {
        const [place, value] = [this.placeOf(key), values[i]];
        this.#described.set(key, place && value && describe(key, place, value, this.encryption));
      }
    }
    return keys.flatMap((key) => this.#described.get(key) ?? []);
  }

  async object(key: string): Promise<Stored | undefined> {
    return (await this.objects([key]))[0];
  }

  /** Returns whether a source is of this cluster, by the namespace `default`. A store without one has no other claim. */
  async isSameAs(prefix: string, readSource: (key: string) => Promise<Uint8Array | undefined>): Promise<boolean> {
    const place = clusterPlace(prefix, "namespaces", "default");
    const own = await this.object(keyOf(place));
    const value = own && (await readSource(own.key));
    if (!own || !value) return !own;
    const other = describe(own.key, place, value, this.encryption);
    return own.isOpaque ? own.content === other?.content : own.uid === other?.uid;
  }

  /** Returns the whole object at a key; undefined if it is missing or cannot be opened. */
  async wholeObject(key: string): Promise<KubernetesObject | undefined> {
    const [value] = await this.reader.read([key]);
    return value && storedObject(this.encryption.opened(toBytes(key), value));
  }

  /** Returns the keys that an object's owner may have; undefined if the cluster lacks its kind. */
  async ownerKeys({ prefix, namespace }: Place, reference: KubernetesObject): Promise<string[] | undefined> {
    const kind = `${textAt(reference, "kind")}.${groupOf(textAt(reference, "apiVersion"))}`;
    if (!this.#owning.has(prefix + kind)) this.#owning.set(prefix + kind, await this.resourceOf(prefix, kind));
    const [resource, name] = [this.#owning.get(prefix + kind), textAt(reference, "name")];
    return resource ? [namespace, ""].map((each) => keyOf({ prefix, resource, namespace: each, name })) : undefined;
  }

  /** Returns the resource of a kind as kubectl takes it; undefined if the cluster lacks it. @throws ExitError */
  async resourceOf(prefix: string, kind: string): Promise<string | undefined> {
    const builtIn = builtInResource(kind);
    if (builtIn !== undefined) return builtIn;
    const [name, group] = nameAndGroup(kind);
    const definitions = this.keysOf({ prefix, resource: "customresourcedefinitions" }).filter(
      ({ place }) => group === undefined || nameAndGroup(place.name)[1] === group,
    );
    const found = definitions.filter(({ place }) => [name, pluralOf(name)].includes(nameAndGroup(place.name)[0]));
    // Definitions are large, so they are read only for a short name or an irregular plural.
    for (const each of found.length > 0 ? [] : definitions) {
      const definition = await this.wholeObject(each.key);
      const names = [textAt(definition, "spec", "names", "singular"), textAt(definition, "spec", "names", "kind")];
      const all = [...names, ...listAt(definition, "spec", "names", "shortNames")];
      if (all.some((other) => String(other).toLowerCase() === name)) found.push(each);
    }
    if (found.length <= 1) return found[0]?.place.name;
    const names = listText(found.map(({ place }) => place.name));
    throw new ExitError(ERROR, terminalText(`${kind} may mean ${names}: name one of these`));
  }
}
