/** Reads who can use a cluster that runs on a database, and which alarms restrict them. */
import { AlarmMember, AlarmType } from "@etcd-ts/client/wire";
import { copyBytes, EMPTY_BYTES, utf8Bytes } from "../../lib/bytes.ts";
import { User } from "../../pb/authpb.ts";
import { readFact } from "./count-keys.ts";
import type { Store } from "../convert/store.ts";

export interface Access {
  readonly isAuthEnabled: boolean;
  /** Salted. Empty if root does not exist, or has no password. */
  readonly rootPasswordHash: Uint8Array;
}

/** Returns undefined if the file is damaged. */
export const accessOf = (file: string): Access | undefined =>
  readFact(file, (store) => {
    const isAuthEnabled = store.get("auth", utf8Bytes("authEnabled"))?.[0] === 1;
    const root = store.get("authUsers", utf8Bytes("root"));
    return { isAuthEnabled, rootPasswordHash: copyBytes((root && User.decode(root).password) ?? EMPTY_BYTES) };
  });

export interface StoredAlarm {
  readonly alarm: "NOSPACE" | "CORRUPT";
  readonly memberId: bigint;
}

export function alarmsOf(store: Store): StoredAlarm[] {
  const alarms: StoredAlarm[] = [];
  for (const rows = store.cursor("alarm"); rows.next();) {
    try {
      const { alarm, memberId } = AlarmMember.decode(rows.key);
      alarms.push({ alarm: alarm === AlarmType.NoSpace ? "NOSPACE" : "CORRUPT", memberId });
    } catch {
      // A damaged row is for the restore to report.
    }
  }
  return alarms;
}
