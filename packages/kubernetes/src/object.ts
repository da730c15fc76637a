// Reads a value that Kubernetes has stored. It is in one of these formats: "k8s\0", followed by the message
// runtime.Unknown, which contains the object; JSON or CBOR, for custom resources; "k8s:enc:" and encrypted data.
import { CBOR_PREFIX, decodeCbor } from "./cbor.ts";
import { contentsOf, decodeByNumber, decodeMessage, textOf } from "./decode.ts";
import { inServedVersion } from "./served-version.ts";
import { messageOfKind } from "./types.ts";
import { isObject, type KubernetesJson, type KubernetesObject, parseJson, startsWith } from "./values.ts";

export interface ReadOptions {
  /** Includes `metadata.managedFields` (which client set which field). Off by default, as in kubectl. */
  readonly managedFields?: boolean;
}

export const PROTOBUF = Buffer.from("k8s\0");
export const ENCRYPTED = Buffer.from("k8s:enc:");
const OBJECT_START = 0x7b;

/** No object of Kubernetes is nested deeper; printing a deeper one could exhaust the stack. */
const DEPTH_MAX = 500;
/** Sum of the depths of all values, to which the indentation of printed YAML is proportional. */
const TOTAL_DEPTH_MAX = 8_000_000;

/**
 * Returns the object in a value, with its fields in alphabetical order. Returns a description (string) if the value is
 * encrypted, and undefined if it is not a Kubernetes object. Never throws.
 */
export function readKubernetes(value: Uint8Array, options: ReadOptions = {}): KubernetesObject | string | undefined {
  const label = encryptionLabel(value);
  if (label !== undefined) return `encrypted by Kubernetes (${label}), ${value.length} bytes`;
  return attempt(() => {
    const stored = decode(value);
    if (!stored) return undefined;
    const object = inServedVersion(stored);
    const { metadata } = object;
    if (!isObject(metadata) || options.managedFields) return sorted(object, 0) as KubernetesObject;
    const { managedFields: _, ...shown } = metadata;
    return sorted({ ...object, metadata: shown }, 0) as KubernetesObject;
  });
}

/** Returns the object in a value as it is stored; undefined if it is encrypted or no object. Never throws. */
export const storedObject = (value: Uint8Array): KubernetesObject | undefined => attempt(() => decode(value));

function decode(value: Uint8Array): KubernetesObject | undefined {
  if (startsWith(value, PROTOBUF)) return fromProtobuf(value.subarray(PROTOBUF.length));
  if (startsWith(value, CBOR_PREFIX)) return ifTyped(decodeCbor(value));
  return value[0] === OBJECT_START ? ifTyped(parseJson(textOf(value))) : undefined;
}

function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** Returns the method, version and key name of an encrypted value, such as `aescbc:v1:key1`; else undefined. */
export function encryptionLabel(value: Uint8Array): string | undefined {
  if (!startsWith(value, ENCRYPTED)) return undefined;
  // The name ends at a colon, unless that is part of a time: k3s names its keys after the time of their rotation.
  const label = /^k8s:enc:(\w+:\w+:(?:[ -9;-~]*T\d\d:\d\d:\d\d(?:[+-]\d\d:\d\d)?)?[ -9;-~]*):/;
  return label.exec(textOf(value.subarray(0, 400)))?.[1] ?? "unknown method";
}

function fromProtobuf(envelope: Uint8Array): KubernetesObject | undefined {
  const unknown = new Map(contentsOf(envelope));
  const type = unknown.get(1);
  const raw = unknown.get(2);
  // Field 3 is the encoding of the object, which Kubernetes never sets.
  if (!(type instanceof Uint8Array) || !(raw instanceof Uint8Array) || textOf(unknown.get(3)) !== "") return undefined;
  const names = new Map(contentsOf(type));
  const [apiVersion, kind] = [textOf(names.get(1)), textOf(names.get(2))];
  if (apiVersion === "" || kind === "") return undefined;
  const message = messageOfKind(apiVersion, kind);
  return { apiVersion, kind, ...(message === undefined ? unknownKind(raw) : decodeMessage(raw, message)) };
}

/** Decodes an unknown kind. Tries field 1 as metadata, because nearly all kinds store it there. */
function unknownKind(raw: Uint8Array): KubernetesObject {
  const first = new Map(contentsOf(raw)).get(1);
  const { 1: plain, ...rest } = decodeByNumber(raw);
  const metadata = first instanceof Uint8Array ? attempt(() => decodeMessage(first, "ObjectMeta")) : undefined;
  if (metadata) return { metadata, ...rest };
  return plain === undefined ? rest : { 1: plain, ...rest };
}

function ifTyped(object: KubernetesJson): KubernetesObject | undefined {
  return isObject(object) && typeof object["apiVersion"] === "string" && typeof object["kind"] === "string"
    ? object
    : undefined;
}

function sorted(value: KubernetesJson, depth: number, total = { depth: 0 }): KubernetesJson {
  total.depth += depth;
  if (depth > DEPTH_MAX || total.depth > TOTAL_DEPTH_MAX) throw new RangeError("nested too deeply");
  if (Array.isArray(value)) return value.map((each) => sorted(each, depth + 1, total));
  if (!isObject(value)) return value;
  const names = Object.keys(value).sort();
  return Object.fromEntries(names.map((name) => [name, sorted(value[name] as KubernetesJson, depth + 1, total)]));
}
