// Finds the objects that --exclude or --replace names.
import { badArgs, terminalText } from "@etcd-ts/cli";
import type { Place } from "../keys.ts";
import { nameAndGroup, type ObjectName, pluralOf } from "../kinds.ts";
import type { Cluster } from "./cluster.ts";

/** @throws ExitError if a name fits none of the objects */
export async function namedKeys(
  cluster: Cluster,
  objects: readonly { readonly key: string; readonly place: Place }[],
  { flag, names }: { readonly flag: string; readonly names: readonly ObjectName[] },
): Promise<Set<string>> {
  const keys = new Set<string>();
  for (const { kind, name } of names) {
    const resource = await cluster.resourceOf(objects[0]?.place.prefix ?? "", kind);
    // The definition of a custom resource may be missing.
    const [given, group] = nameAndGroup(kind);
    const isOfKind = (each: string): boolean => {
      const [plural, ownGroup] = nameAndGroup(each);
      return resource
        ? each === resource
        : [given, pluralOf(given)].includes(plural) && (group ?? ownGroup) === ownGroup;
    };
    const found = objects.filter(({ place }) => isOfKind(place.resource) && [place.name, ""].includes(name));
    if (found.length === 0 && (name !== "" || !resource)) {
      throw badArgs(terminalText(`--${flag} ${kind}${name && `/${name}`} names nothing that would be restored`));
    }
    for (const { key } of found) keys.add(key);
  }
  return keys;
}
