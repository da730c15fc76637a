/**
 * Rows of the tables `auth`, `authUsers` and `authRoles` in etcd's format. The key of a row is the name of the user or
 * role, so no user or role has an empty or a very long name.
 */
import { EtcdError } from "@etcd-ts/client/wire";
import { bytesString, stringBytes } from "@etcd-ts/client/wire/internal";
import { compareBytes, utf8Bytes } from "../lib/bytes.ts";
import { Role, User } from "../pb/authpb.ts";
import { type BackendReader, type BackendTxn, encodeCounter } from "../storage/index.ts";
import { NAME_BYTES_MAX } from "./limits.ts";

const ENABLED = utf8Bytes("authEnabled");
const REVISION = utf8Bytes("authRevision");

export function readIsEnabled(reader: BackendReader): boolean {
  const value = reader.get("auth", ENABLED);
  return value?.length === 1 && value[0] === 1;
}

/** Returns false if auth has never been enabled, or if the row is lost. */
export const hasSetting = (reader: BackendReader): boolean => reader.get("auth", ENABLED) !== undefined;

export function writeIsEnabled(tx: BackendTxn, isEnabled: boolean): void {
  tx.put("auth", ENABLED, Uint8Array.of(isEnabled ? 1 : 0));
}

/** Returns the revision of the auth store; 0 if it has none. */
export function readRevision(reader: BackendReader): number {
  const value = reader.get("auth", REVISION);
  if (!value) return 0;
  const view = new DataView(value.buffer, value.byteOffset, value.byteLength);
  return view.getUint32(0) * 2 ** 32 + view.getUint32(4);
}

export function writeRevision(tx: BackendTxn, revision: number): void {
  tx.put("auth", REVISION, encodeCounter(revision));
}

/**
 * Checks the name of a new user or role. Also called before proposing, because members running Go's etcd would either
 * accept a longer name or panic when applying it.
 */
export function checkNewName(name: string): void {
  if (isNameTooLong(name)) throw new EtcdError("InvalidAuthManagement");
}

export const isNameTooLong = (name: string): boolean => stringBytes(name).length > NAME_BYTES_MAX;

/** Returns the accessors of a table whose rows are keyed by their name. */
function namedRows<Row extends { readonly name: Uint8Array }>(
  table: "authUsers" | "authRoles",
  codec: { encode(row: Row): Uint8Array; decode(bytes: Uint8Array): Row },
) {
  return {
    get(reader: BackendReader, name: string): Row | undefined {
      const key = stringBytes(name);
      if (key.length === 0 || key.length > NAME_BYTES_MAX) return undefined;
      const value = reader.get(table, key);
      return value && codec.decode(value);
    },
    all(reader: BackendReader): Row[] {
      const rows: Row[] = [];
      reader.scan(table, {}, (_key, value) => {
        rows.push(codec.decode(value));
      });
      return rows;
    },
    put: (tx: BackendTxn, row: Row): void => tx.put(table, row.name, codec.encode(row)),
    delete: (tx: BackendTxn, name: string): void => tx.delete(table, stringBytes(name)),
  };
}

export const userRows = namedRows<User>("authUsers", User);
export const roleRows = namedRows<Role>("authRoles", Role);

export const nameOf = (row: { readonly name: Uint8Array }): string => bytesString(row.name);

/** Compares names by their bytes, which is the order in which they are stored. */
export function compareNames(a: string, b: string): number {
  return compareBytes(stringBytes(a), stringBytes(b));
}
