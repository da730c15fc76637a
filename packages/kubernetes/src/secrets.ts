// Keeps the data of Secrets out of previews.
import { createHmac, randomBytes } from "node:crypto";
import { readKubernetes } from "./object.ts";
import { fieldAt, isObject, type KubernetesJson, type KubernetesObject, textAt } from "./values.ts";

/** New in each process, so that a mark shows whether two values differ, but cannot be used to guess one. */
const MARK_KEY = randomBytes(32);

export const isSecret = (object: unknown): boolean => textAt(object as KubernetesJson, "kind") === "Secret";

function hidden(fields: KubernetesJson | undefined): KubernetesObject {
  const mark = (value: KubernetesJson): string => createHmac("sha256", MARK_KEY).update(String(value)).digest("hex");
  const entries = isObject(fields) ? Object.entries(fields) : [];
  return Object.fromEntries(entries.map(([name, value]) => [name, `hidden ${mark(value).slice(0, 8)}`]));
}

/** Like `readKubernetes`, but hides a Secret's data, and its annotations, in which kubectl and others keep a copy. */
export function readWithoutSecrets(value: Uint8Array): KubernetesObject | string | undefined {
  const object = readKubernetes(value);
  if (!isObject(object) || !isSecret(object)) return object;
  const { data, stringData, metadata } = object;
  return {
    ...object,
    ...(data && { data: hidden(data) }),
    ...(stringData && { stringData: hidden(stringData) }),
    ...(isObject(metadata) &&
      fieldAt(metadata, "annotations") && { metadata: { ...metadata, annotations: hidden(metadata["annotations"]) } }),
  } as KubernetesObject;
}
