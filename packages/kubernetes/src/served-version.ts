// Converts objects that Kubernetes stores in an API version which it does not serve, so that kubectl accepts them.
import { messageOfKind } from "./types.ts";
import { isObject, type KubernetesJson, type KubernetesObject } from "./values.ts";

/** Returns the object in the version that kubectl prints; most kinds are stored in a version that is served. */
export function inServedVersion(object: KubernetesObject): KubernetesObject {
  const { apiVersion, kind, spec } = object;
  if (apiVersion === "apiextensions.k8s.io/v1beta1" && kind === "CustomResourceDefinition" && isObject(spec)) {
    return { ...object, apiVersion: "apiextensions.k8s.io/v1", spec: definitionSpec(spec) };
  }
  // Both versions have the same fields.
  if (apiVersion === "apiregistration.k8s.io/v1beta1" && kind === "APIService") {
    return { ...object, apiVersion: "apiregistration.k8s.io/v1" };
  }
  const written = writtenVersion(object);
  return written === undefined ? object : { ...object, apiVersion: written };
}

/**
 * The release that adds a version of a kind still stores the previous one, which it does not serve by default. Returns
 * the most mature version in which a client has written the object, if it is above the stored one and has its fields.
 */
function writtenVersion({ apiVersion, kind, metadata }: KubernetesObject): string | undefined {
  const writes = isObject(metadata) ? metadata["managedFields"] : undefined;
  if (typeof apiVersion !== "string" || typeof kind !== "string" || !Array.isArray(writes)) return undefined;
  const message = messageOfKind(apiVersion, kind);
  if (message === undefined) return undefined;
  const group = apiVersion.slice(0, apiVersion.indexOf("/") + 1);
  let best = apiVersion;
  for (const write of writes as readonly KubernetesJson[]) {
    const version = isObject(write) ? write["apiVersion"] : undefined;
    if (typeof version !== "string" || !version.startsWith(group)) continue;
    if (maturity(version) > maturity(best) && messageOfKind(version, kind) === message) best = version;
  }
  return best === apiVersion ? undefined : best;
}

/** Ranks `v1` above `v1beta2`, and that above `v1beta1` and `v1alpha3`. */
function maturity(apiVersion: string): number {
  const [, stage, number] = /(alpha|beta)(\d+)$/.exec(apiVersion) ?? [];
  return stage === undefined ? Number.POSITIVE_INFINITY : Number(number) + (stage === "beta" ? 100 : 0);
}

/** v1beta1 stores once what all versions of a resource have in common; v1 repeats it in each version. */
function definitionSpec(spec: KubernetesObject): KubernetesObject {
  const { version, versions, validation, subresources, additionalPrinterColumns, selectableFields, ...rest } = spec;
  const { conversion, preserveUnknownFields, ...unchanged } = rest;
  const common = present({ schema: validation, subresources, additionalPrinterColumns, selectableFields });
  const only = version ? [{ name: version, served: true, storage: true }] : [];
  const listed: readonly KubernetesJson[] = Array.isArray(versions) && versions.length > 0 ? versions : only;
  return present({
    ...unchanged,
    versions: listed.map((each) => (isObject(each) ? definitionVersion({ ...each, ...common }) : each)),
    conversion: isObject(conversion) ? conversionOf(conversion) : conversion,
    // The default is true in v1beta1, and false in v1.
    preserveUnknownFields: preserveUnknownFields === false ? undefined : true,
  });
}

function definitionVersion(version: KubernetesObject): KubernetesObject {
  const { additionalPrinterColumns: columns } = version;
  if (!Array.isArray(columns)) return version;
  const additionalPrinterColumns = columns.map((column: KubernetesJson) => {
    if (!isObject(column)) return column;
    const { JSONPath: jsonPath, ...rest } = column;
    return present({ jsonPath, ...rest });
  });
  return { ...version, additionalPrinterColumns };
}

function conversionOf(conversion: KubernetesObject): KubernetesObject {
  const { webhookClientConfig: clientConfig, conversionReviewVersions, ...rest } = conversion;
  if (!clientConfig && !conversionReviewVersions) return rest;
  return { ...rest, webhook: present({ clientConfig, conversionReviewVersions }) };
}

const present = (fields: Readonly<Record<string, KubernetesJson | undefined>>): KubernetesObject =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as KubernetesObject;
