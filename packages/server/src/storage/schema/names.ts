/**
 * Keys of `authUsers` and `authRoles`. They are the names themselves, but etcd allows longer names than LMDB allows as
 * keys. A name too long for a key is stored under its prefix and SHA-256; the record in the value has the full name.
 */
import { createHash } from "node:crypto";
import { Role, User } from "../../pb/authpb.ts";

/** Length in bytes of a row key that stands for a longer name. */
const LONG_NAME_KEY_BYTES = 1978;
const HASH_BYTES = 32;

export function nameKey(name: Uint8Array): Uint8Array {
  if (name.length < LONG_NAME_KEY_BYTES) return name;
  return Buffer.concat([
    name.subarray(0, LONG_NAME_KEY_BYTES - HASH_BYTES),
    createHash("sha256").update(name).digest(),
  ]);
}

/** Returns the full user or role name of a row. etcd's own file uses this name as the row key. */
export function nameOfRow(table: "authUsers" | "authRoles", rowKey: Uint8Array, value: Uint8Array): Uint8Array {
  if (rowKey.length !== LONG_NAME_KEY_BYTES) return rowKey;
  return (table === "authUsers" ? User.decode(value).name : Role.decode(value).name) ?? new Uint8Array(0);
}
