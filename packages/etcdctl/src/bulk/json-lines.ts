// Reads the lines of `export`, and the keys that `get -w json` and `-w jsonl` print, which are always in base64.
import { parseInt64 } from "@etcd-ts/cli";
import { TextError } from "@etcd-ts/client/text";
import type { JsonRecord } from "./json-objects.ts";

export interface ImportedKey {
  readonly key: Uint8Array;
  /** Undefined if `get` has omitted it. */
  readonly value: Uint8Array | undefined;
  readonly lease: bigint;
  readonly ttl: number | undefined;
}

/** etcd's limit. */
const TTL_SECONDS_MAX = 9_000_000_000;
/** Fields that `get` prints and `export` does not. */
const REVISION_FIELDS = ["create_revision", "mod_revision", "createRevision", "modRevision"];

/** Returns whether this is what `get -w json` prints around its keys. */
export const isGetResponse = ({ fields, isListed }: JsonRecord): boolean =>
  !isListed &&
  Object.keys(fields).length > 0 &&
  Object.entries(fields).every(([name, value]) =>
    name === "kvs" ? Array.isArray(value) && value.length === 0 : ["header", "more", "count"].includes(name),
  );

/** @throws TextError */
export function keyOfRecord(record: JsonRecord): ImportedKey {
  const { fields, isListed, line } = record;
  try {
    if (fields["key"] === undefined) throw new TypeError('no field "key": this is not the output of export or get');
    const imported = isListed || REVISION_FIELDS.some((name) => name in fields) ? fromGet(record) : fromExport(record);
    if (imported.key.length === 0) throw new TypeError("the key is empty");
    return imported;
  } catch (error) {
    throw new TextError(line, (error as Error).message);
  }
}

/** Refuses text that does not round-trip, such as a lone surrogate: it would be stored as different bytes. */
function bytesOf(text: unknown, encoding: "utf8" | "base64"): Uint8Array | undefined {
  const bytes = typeof text === "string" ? Buffer.from(text, encoding) : undefined;
  return bytes?.toString(encoding) === text ? bytes : undefined;
}

function fromExport({ fields: { key, value, lease, ttl } }: JsonRecord): ImportedKey {
  const decode = (text: unknown): Uint8Array => {
    const bytes = bytesOf(text, "utf8") ?? bytesOf((text as { base64?: unknown } | null)?.base64, "base64");
    if (!bytes) throw new TypeError('key and value must each be a valid string or {"base64": "..."}');
    return bytes;
  };
  const seconds = Number(ttl ?? 0);
  if (!Number.isInteger(seconds) || seconds > TTL_SECONDS_MAX) {
    throw new TypeError(`ttl must be a whole number of seconds up to ${TTL_SECONDS_MAX}`);
  }
  const id = lease || "0";
  if (typeof id !== "string" || !/^[+-]?[\da-f]{1,32}$/i.test(id)) {
    throw new TypeError('lease must be a string with a hexadecimal ID, such as "694d8f3c5a1b2e07"');
  }
  return { key: decode(key), value: decode(value), lease: parseInt64(id, 16), ttl: seconds > 0 ? seconds : undefined };
}

function fromGet({ fields: { key, value, lease }, text }: JsonRecord): ImportedKey {
  const decode = (field: unknown): Uint8Array => {
    const bytes = bytesOf(field, "base64");
    if (!bytes) throw new TypeError("this looks like the output of get -w json, but its key or value is not in base64");
    return bytes;
  };
  // Take the digits from the text: a lease's ID has more than a JavaScript number keeps.
  const [, digits] = lease ? (/"lease"\s*:\s*"?(-?\d{1,19})"?\s*[,}]/.exec(text) ?? []) : ["", "0"];
  if (digits === undefined) throw new TypeError("lease must be a decimal ID in the output of get");
  const imported = { key: decode(key), value: value === undefined ? undefined : decode(value) };
  return { ...imported, lease: parseInt64(digits, 10), ttl: undefined };
}
