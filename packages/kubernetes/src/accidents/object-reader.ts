// Recognizes the objects of Kubernetes among any keys, under whatever --etcd-prefix.
import { toBytes } from "@etcd-ts/cli";
import { keysWithRole } from "../churn/index.ts";
import { mayBeMarked } from "../encode.ts";
import type { Encryption } from "../encryption.ts";
import { isKubernetes, namespaceKey, type Place, placeOf, prefixesOf, USUAL_PREFIXES } from "../keys.ts";
import { factsOf, type ObjectFacts } from "./facts.ts";

const [LINGERING, CHURNING] = [keysWithRole("lingering"), keysWithRole("churning")];

export class ObjectReader {
  readonly #encryption: Encryption;
  readonly #read: (key: string) => Promise<Uint8Array | undefined>;
  readonly #prefixes: string[];
  readonly #tried = new Set<string>();

  /** @param read returns the latest value of a key */
  constructor(
    encryption: Encryption,
    prefix: string | undefined,
    read: (key: string) => Promise<Uint8Array | undefined>,
  ) {
    this.#encryption = encryption;
    this.#read = read;
    this.#prefixes = [...(prefix === undefined ? [] : prefixesOf(prefix)), ...USUAL_PREFIXES];
  }

  /** Returns whether it matters if the object with this key is terminating. */
  mayLinger(key: string): boolean {
    return LINGERING.test(key) || (placeOf(key, this.#prefixes) !== undefined && !CHURNING.test(key));
  }

  /** Like `mayLinger`, under any prefix, and false for most objects that are not terminating. */
  mayBeTerminating(key: string, stored: { readonly key: Uint8Array; readonly value: Uint8Array }): boolean {
    return (
      isKubernetes(stored) && !CHURNING.test(key) && mayBeMarked(this.#encryption.opened(stored.key, stored.value))
    );
  }

  /** The starts of the keys of namespaces, claims and volumes, which may be terminating for longer than a history lasts. */
  get lingeringFolders(): string[] {
    const prefixes = new Set(this.#prefixes.filter((each) => each !== "/openshift.io"));
    return [...prefixes].flatMap((prefix) => [`${prefix}/namespaces/`, `${prefix}/persistentvolume`]);
  }

  /** Returns undefined for the key of another program. */
  async factsOf(key: string, value: Uint8Array): Promise<ObjectFacts | undefined> {
    if (!isKubernetes({ key: toBytes(key), value })) return undefined;
    const place = placeOf(key, this.#prefixes) ?? (await this.#findPlace(key));
    return place && factsOf(key, place, value, this.#encryption);
  }

  /** Every control plane has the namespace `default`. */
  async #findPlace(key: string): Promise<Place | undefined> {
    for (const { index } of key.matchAll(/\//g)) {
      const prefix = key.slice(0, index);
      if (this.#tried.has(prefix) || !placeOf(key, [prefix])) continue;
      this.#tried.add(prefix);
      if (!(await this.#read(namespaceKey(prefix, "default")))) continue;
      this.#prefixes.unshift(prefix);
      return placeOf(key, [prefix]);
    }
    return undefined;
  }
}
