// Recognizes the objects of Kubernetes among any keys, under whatever --etcd-prefix.
import { toBytes } from "@etcd-ts/cli";
import { hasRole, keysWithRole } from "../churn/index.ts";
import type { Encryption } from "../encryption.ts";
import { isKubernetes, namespaceKey, type Place, placeOf, prefixesOf, USUAL_PREFIXES } from "../keys.ts";
import { factsOf, type ObjectFacts } from "./facts.ts";

const LINGERING = keysWithRole("lingering");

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

  mayLinger(key: string): boolean {
    return LINGERING.test(key);
  }

  isNeverRestored({ place }: ObjectFacts): boolean {
    return hasRole(place, "neverRestored");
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
