// A store with the objects of a small Kubernetes cluster, for tests of rescues.
import type { RangeResponse } from "@etcd-ts/client/wire";
import type { Source } from "@etcd-ts/sources";
import { expect } from "vitest";
import { etcdctl } from "./harness.ts";
import { Store } from "./store.ts";

export type Values = Record<string, string | Uint8Array | undefined>;

const API_VERSIONS: Record<string, string> = { Deployment: "apps/v1", ReplicaSet: "apps/v1", Toy: "example.com/v1" };

/** Returns an object as the API server stores it with --storage-media-type=application/json. Its UID is its name. */
export function object(kind: string, name: string, { metadata = {}, ...rest }: Record<string, unknown> = {}): string {
  return JSON.stringify({
    apiVersion: API_VERSIONS[kind] ?? "v1",
    kind,
    metadata: { name, uid: name, creationTimestamp: "2026-01-01T00:00:00Z", ...(metadata as object) },
    ...rest,
  });
}

export const ownedBy = (kind: string, name: string) => ({
  metadata: { ownerReferences: [{ apiVersion: API_VERSIONS[kind] ?? "v1", kind, name, uid: name }] },
});
export const terminating = { metadata: { deletionTimestamp: "2026-01-01T00:00:00Z" } };
export const service = (name: string, spec: object) => object("Service", name, { spec });
export const definition = (version: string) =>
  object("CustomResourceDefinition", "toys.example.com", {
    spec: { names: { kind: "Toy", shortNames: ["ty"] }, versions: [{ name: version }] },
  });
export const volume = (uid: string, more = {}) =>
  object("PersistentVolume", "disk", { spec: { claimRef: { namespace: "shop", name: uid, uid }, ...more } });
export const DEFINITION = "apiextensions.k8s.io/customresourcedefinitions/toys.example.com";

export const SHOP = {
  "configmaps/shop/made": object("ConfigMap", "made", ownedBy("Toy", "toy")),
  "deployments/shop/web": object("Deployment", "web"),
  "events/shop/old": object("Event", "old"),
  "example.com/toys/shop/toy": object("Toy", "toy"),
  "persistentvolumeclaims/shop/data": object("PersistentVolumeClaim", "data", { spec: { volumeName: "disk" } }),
  "pods/shop/web-1-a": object("Pod", "web-1-a", ownedBy("ReplicaSet", "web-1")),
  "replicasets/shop/web-1": object("ReplicaSet", "web-1", ownedBy("Deployment", "web")),
  "services/specs/shop/door": service("door", { clusterIP: "10.96.0.9", ports: [{ nodePort: 30009 }] }),
};

/** At revision 2 the namespace is whole. */
export class Kubernetes {
  readonly store = new Store();
  readonly prefix: string;
  /** What --from opens. */
  other: Store | undefined;
  /** Takes the place of `other`. */
  snapshot: Source | undefined;
  /** If set, `revert` runs on a terminal, and gets this answer. */
  typed: string | undefined;

  constructor(values: Values = {}, prefix = "/registry") {
    this.prefix = prefix;
    this.write({
      "namespaces/default": object("Namespace", "default"),
      "namespaces/shop": object("Namespace", "shop"),
      "persistentvolumes/disk": volume("data"),
      "ranges/servicenodeports": object("RangeAllocation", "", { range: "30000-32767", data: "AQ==" }),
      [DEFINITION]: definition("v1"),
      ...SHOP,
      ...values,
    });
  }

  write(values: Values): this {
    this.store.write(
      Object.fromEntries(Object.entries(values).map(([key, value]) => [`${this.prefix}/${key}`, value])),
    );
    return this;
  }

  remove(pattern: RegExp): this {
    return this.write(Object.fromEntries(this.keys.filter((key) => pattern.test(key)).map((key) => [key, undefined])));
  }

  deleteShop(): this {
    this.write({ "namespaces/shop": object("Namespace", "shop", terminating) }).remove(/\/shop\//);
    return this.write({ "namespaces/shop": object("Namespace", "shop", terminating) }).remove(/^namespaces\/shop$/);
  }

  /** In the order of their creation. */
  get keys(): string[] {
    return Object.keys(this.store.values).map((key) => key.slice(this.prefix.length + 1));
  }

  value(key: string): string | undefined {
    return this.store.values[`${this.prefix}/${key}`];
  }

  /** Also returns the keys that the command has created. */
  async revert(...words: string[]) {
    const { store } = this;
    const before = new Set(this.keys);
    const source = async () => this.snapshot ?? this.#sourceOf(this.other as Store);
    const terminal = this.typed === undefined ? {} : { isTerminal: true, stdin: this.typed };
    const outcome = await etcdctl(["revert", ...words], {
      answers: store.answers,
      watch: store.watch,
      source,
      ...terminal,
    });
    return { ...outcome, created: this.keys.filter((key) => !before.has(key)) };
  }

  /** Returns the latest state of a store, without its history. */
  #sourceOf({ answers, revision }: Store): Source {
    return {
      about: { kind: "file", name: "other.db" },
      revisions: async () => ({ first: revision, last: revision }),
      read: async (request) => ({ ...(answers["Range"]?.(request as never, {}) as RangeResponse), revision }),
      grantedTtls: async () => [],
      async *changes() {},
    };
  }

  /** Returns the entries of `deletions`. */
  async deletions(...words: string[]) {
    const { out, err } = await etcdctl(["deletions", "-w", "json", ...words], {
      answers: this.store.answers,
      watch: this.store.watch,
      source: async () => this.snapshot as Source,
    });
    const entries: { summary: string; command: string }[] = JSON.parse(out || `"${err}"`).deletions;
    return entries.map(({ summary, command }) => ({
      summary,
      words: command.split(" ").slice(command.split(" ").indexOf("revert") + 1),
    }));
  }

  /** Returns the error, and checks that nothing is written. */
  async refusal(...words: string[]): Promise<string> {
    const { revision } = this.store;
    const { exit, err } = await this.revert(...words);
    expect([exit === 0, this.store.revision], err).toEqual([false, revision]);
    return err;
  }
}
