// Translates the names that people give to kinds, as kubectl takes them, to resources.
import { badArgs } from "@etcd-ts/cli";
import { builtInKinds } from "./types.ts";

const SHORT_NAMES = new Map(
  Object.entries({
    cj: "cronjobs",
    cm: "configmaps",
    crd: "customresourcedefinitions",
    crds: "customresourcedefinitions",
    deploy: "deployments",
    ds: "daemonsets",
    ep: "endpoints",
    hpa: "horizontalpodautoscalers",
    ing: "ingresses",
    limits: "limitranges",
    netpol: "networkpolicies",
    no: "nodes",
    ns: "namespaces",
    pc: "priorityclasses",
    pdb: "poddisruptionbudgets",
    po: "pods",
    pv: "persistentvolumes",
    pvc: "persistentvolumeclaims",
    quota: "resourcequotas",
    rc: "replicationcontrollers",
    rs: "replicasets",
    sa: "serviceaccounts",
    sc: "storageclasses",
    sts: "statefulsets",
    svc: "services",
  }),
);

/** These are stored as JSON, so the table of messages lacks them. */
const EXTENSION_KINDS = [
  ["apiextensions.k8s.io/v1", "CustomResourceDefinition"],
  ["apiregistration.k8s.io/v1", "APIService"],
] as const;

/** Returns the plural that Kubernetes derives from a kind. */
export function pluralOf(kind: string): string {
  const lower = kind.toLowerCase();
  if (lower === "endpoints") return lower;
  return /(s|x|ch|sh)$/.test(lower) ? `${lower}es` : `${lower.replace(/([^aeiou])y$/, "$1ie")}s`;
}

/** Returns the group of an API version; empty for the core group. */
export const groupOf = (apiVersion: string): string => apiVersion.slice(0, Math.max(0, apiVersion.indexOf("/")));

/** Splits `deployment.apps` into the lower-case name and the group. */
export function nameAndGroup(kind: string): readonly [name: string, group: string | undefined] {
  const [name = "", ...group] = kind.toLowerCase().split(".");
  return [name, group.length > 0 ? group.join(".") : undefined];
}

/** Returns the resource for a kind, plural or short name, with or without its group; undefined if not built in. */
export function builtInResource(kind: string): string | undefined {
  const [name, group] = nameAndGroup(kind);
  const plurals = [SHORT_NAMES.get(name), name, pluralOf(name)];
  for (const [apiVersion, each] of [...builtInKinds(), ...EXTENSION_KINDS]) {
    if (plurals.includes(pluralOf(each)) && (group === undefined || group === groupOf(apiVersion)))
      return pluralOf(each);
  }
  return undefined;
}

/** The objects that a flag names: all of a kind if the name is empty. */
export interface ObjectName {
  readonly kind: string;
  readonly name: string;
}

/** Parses `KIND/NAME` or, unless a name is required, `KIND`. @throws ExitError */
export function parseObjectName(text: string, { flag, needsName }: { flag: string; needsName: boolean }): ObjectName {
  const [, kind, name = ""] = /^([^/]+)(?:\/([^/]+))?$/.exec(text) ?? [];
  if (kind !== undefined && (name !== "" || !needsName)) return { kind, name };
  throw badArgs(`--${flag} takes ${needsName ? "" : "KIND or "}KIND/NAME, such as deployment/web`);
}
