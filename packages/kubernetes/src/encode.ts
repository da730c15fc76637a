// Writes the few values that a rescue has to make or change. All other bytes of a value stay as they are.
import { toBytes } from "@etcd-ts/cli";
import { contentsOf } from "./decode.ts";
import { PROTOBUF, storedObject } from "./object.ts";
import { fieldsOfMessage, messageOfKind } from "./types.ts";
import {
  isObject,
  jsonText,
  type KubernetesJson,
  type KubernetesObject,
  listAt,
  startsWith,
  textAt,
} from "./values.ts";

const METADATA = 1;
const OWNER_REFERENCES = 13;
const DELETION_FIELDS = { timestamp: 9, gracePeriod: 10, finalizers: 14 };
/** The field of the envelope that has the object. */
const RAW = 2;

function varint(value: bigint): number[] {
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, value);
  for (; rest > 127n; rest >>= 7n) bytes.push(Number(rest & 127n) | 128);
  return [...bytes, Number(rest)];
}

/** Kubernetes has no floating-point numbers at the levels that are rewritten. */
function field(number: number, content: Uint8Array | bigint | number): Uint8Array {
  if (!(content instanceof Uint8Array))
    return Uint8Array.from([...varint(BigInt(number << 3)), ...varint(BigInt(content))]);
  const start = [...varint(BigInt((number << 3) | 2)), ...varint(BigInt(content.length))];
  return Buffer.concat([Uint8Array.from(start), content]);
}

/** Encodes a message that has only strings, bytes, booleans, times, lists, maps of strings and such messages. */
function encodeMessage(object: KubernetesObject, name: string): Uint8Array {
  const content = (type: string, value: KubernetesJson): Uint8Array | bigint => {
    if (type === "b") return value ? 1n : 0n;
    if (type === "Time") return field(1, Math.floor(Date.parse(String(value)) / 1000));
    return isObject(value) ? encodeMessage(value, type) : Buffer.from(String(value), type === "y" ? "base64" : "utf8");
  };
  const fields = fieldsOfMessage(name).toSorted((a, b) => a.number - b.number);
  return Buffer.concat(
    fields.flatMap(({ name, number, form, type }) => {
      const value = object[name];
      if (value === undefined || value === null) return [];
      if (Array.isArray(value)) return value.map((each) => field(number, content(type, each)));
      if (form !== "{}") return [field(number, content(type, value))];
      return Object.entries(value).map(([key, text]) =>
        field(number, Buffer.concat([field(1, toBytes(key)), field(2, content(type, text))])),
      );
    }),
  );
}

/** Encodes a small object of a built-in kind, in the format of the value `like`. */
export function encodeObject(object: KubernetesObject, like: Uint8Array): Uint8Array {
  const [apiVersion, kind] = [textAt(object, "apiVersion"), textAt(object, "kind")];
  const message = messageOfKind(apiVersion, kind);
  if (message === undefined || !startsWith(like, PROTOBUF)) return toBytes(jsonText(object));
  const type = Buffer.concat([field(1, toBytes(apiVersion)), field(2, toBytes(kind))]);
  return Buffer.concat([PROTOBUF, field(1, type), field(RAW, encodeMessage(object, message))]);
}

const withField = (message: Uint8Array, number: number, change: (content: Uint8Array) => Uint8Array): Uint8Array =>
  Buffer.concat(
    Array.from(contentsOf(message), ([each, content]) =>
      field(each, each === number ? change(content as Uint8Array) : content),
    ),
  );

/** Replaces the owner references of a plain value. CBOR becomes JSON, which the API server reads as well. */
export function withOwners(value: Uint8Array, owners: readonly KubernetesObject[]): Uint8Array {
  if (!startsWith(value, PROTOBUF)) {
    const object = storedObject(value) as KubernetesObject;
    const { ownerReferences: _, ...metadata } = object["metadata"] as KubernetesObject;
    return toBytes(
      jsonText({ ...object, metadata: { ...metadata, ...(owners.length > 0 && { ownerReferences: owners }) } }),
    );
  }
  const inMetadata = (metadata: Uint8Array): Uint8Array => {
    const others = [...contentsOf(metadata)].filter(([number]) => number !== OWNER_REFERENCES);
    const added = owners.map((owner) => [OWNER_REFERENCES, encodeMessage(owner, "OwnerReference")] as const);
    return Buffer.concat([...others, ...added].sort(([a], [b]) => a - b).map(([number, each]) => field(number, each)));
  };
  const envelope = withField(value.subarray(PROTOBUF.length), RAW, (raw) => withField(raw, METADATA, inMetadata));
  return Buffer.concat([PROTOBUF, envelope]);
}

/** Returns false if a plain value has no deletionTimestamp. This is much cheaper than decoding it. */
export function mayBeMarked(value: Uint8Array): boolean {
  if (!startsWith(value, PROTOBUF))
    return Buffer.from(value.buffer, value.byteOffset, value.length).includes("deletionTimestamp");
  const inner = (message: Uint8Array, number: number): Uint8Array => {
    for (const [each, content] of contentsOf(message))
      if (each === number && content instanceof Uint8Array) return content;
    return new Uint8Array(0);
  };
  try {
    return [RAW, METADATA, DELETION_FIELDS.timestamp].reduce(inner, value.subarray(PROTOBUF.length)).length > 0;
  } catch {
    return false;
  }
}

/** The API server adds these when a deletion begins. */
const DELETION_FINALIZERS = ["customresourcecleanup.apiextensions.k8s.io", "foregroundDeletion", "orphan"];

/** Returns the plain value of a terminating object as it was before its deletion began. */
export function withoutDeletionMark(value: Uint8Array): Uint8Array {
  const object = storedObject(value) as KubernetesObject;
  const isKept = (finalizer: unknown): boolean => !DELETION_FINALIZERS.includes(String(finalizer));
  const { deletionTimestamp: _, deletionGracePeriodSeconds: _s, ...metadata } = object["metadata"] as KubernetesObject;
  // Without this finalizer, a later deletion of the namespace would leave its objects behind.
  const active = object["kind"] === "Namespace" && {
    spec: { finalizers: [...new Set([...listAt(object, "spec", "finalizers"), "kubernetes"])] },
    status: { phase: "Active" },
  };
  if (!startsWith(value, PROTOBUF)) {
    const conditions = listAt(object, "status", "conditions").filter((each) => textAt(each, "type") !== "Terminating");
    const status = conditions.length > 0 && { status: { ...(object["status"] as KubernetesObject), conditions } };
    const finalizers = listAt(metadata, "finalizers").filter(isKept);
    return toBytes(
      jsonText({
        ...object,
        metadata: { ...metadata, ...("finalizers" in metadata && { finalizers }) },
        ...status,
        ...active,
      }),
    );
  }
  const { timestamp, gracePeriod, finalizers } = DELETION_FIELDS;
  const inMetadata = (fields: Uint8Array): Uint8Array =>
    Buffer.concat(
      [...contentsOf(fields)]
        .filter(([number]) => number !== timestamp && number !== gracePeriod)
        .filter(([number, content]) => number !== finalizers || isKept(Buffer.from(content as Uint8Array)))
        .map(([number, content]) => field(number, content)),
    );
  const inRaw = (raw: Uint8Array): Uint8Array => {
    const unmarked = withField(raw, METADATA, inMetadata);
    if (!active) return unmarked;
    const [[, own] = [0, 0]] = [...contentsOf(unmarked)].filter(([number]) => number === METADATA);
    return Buffer.concat([field(METADATA, own), encodeMessage(active, messageOfKind("v1", "Namespace") as string)]);
  };
  return Buffer.concat([PROTOBUF, withField(value.subarray(PROTOBUF.length), RAW, inRaw)]);
}
