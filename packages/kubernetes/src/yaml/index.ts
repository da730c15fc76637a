/** Prints keys and values of etcd as YAML. Loads a large library, so import this module dynamically. */
import { Document } from "yaml";
import { fromBytes } from "@etcd-ts/cli";
import { type ReadOptions, readKubernetes } from "../index.ts";
import { withSafeStrings } from "./strings.ts";

/**
 * Formats a value as YAML. Quotes strings such as `yes`, which YAML 1.1 (kubectl) would read as something else.
 * @param options.indentsLists indents lists within objects, which kubectl does not
 */
export const yamlText = (value: unknown, { indentsLists = false } = {}): string =>
  new Document(value, { customTags: (tags) => [...withSafeStrings(tags), "binary"], compat: "yaml-1.1" }).toString({
    lineWidth: 0,
    indentSeq: indentsLists,
  });

/** Converts a key or value for `yamlText`: to a Kubernetes object if it is one, to text if printable, else to bytes. */
export function readableBytes(bytes: Uint8Array, options?: ReadOptions): unknown {
  const object = readKubernetes(bytes, options);
  if (object !== undefined) return object;
  const text = fromBytes(bytes);
  // Copy the bytes, because the library would print the whole buffer that they are part of.
  // biome-ignore lint/suspicious/noControlCharactersInRegex: control characters make bytes unprintable
  return /[\udc80-\udcff\0-\x08\x0b\x0c\x0e-\x1f\x7f]/.test(text) ? Uint8Array.from(bytes) : text;
}

/** Returns one document for each value. */
export const valuesText = (values: readonly Uint8Array[], options?: ReadOptions): string =>
  values.map((value) => yamlText(readableBytes(value, options))).join("---\n");
