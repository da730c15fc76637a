/** Small files beside the database that record a fact about it across restarts. A marker is empty. */
import fs from "node:fs";
import path from "node:path";
import { systemFiles } from "../file-system.ts";

/** The database has content that the member derived itself, and has not yet compared with the other members. */
export const UNVERIFIED_MARKER = "db.lmdb.unverified";

/** The rows came from a bbolt file, which has no checksums, and are not yet compared with the other members. */
export const FROM_IMPORT_MARKER = "db.lmdb.from-import";

/** The same for the rows of the leader's snapshot, which is sent as a bbolt file. */
export const FROM_LEADER_MARKER = "db.lmdb.from-leader";

/** Returns the name of a database that was replaced because a majority has other keys. */
export const divergedName = (number: number): string => `db.lmdb.diverged.${number}`;
export const isDivergedName = (name: string): boolean => /^db\.lmdb\.diverged\.\d+$/.test(name);

/** The database came from etcd, whose log may have further entries that the member has not applied yet. */
export const ETCD_LOG_MARKER = "db.lmdb.etcd-log";

/** The member has refused the last write of its clients for lack of disk space. */
export const DISK_FULL_MARKER = "db.lmdb.disk-full";

/** The other members that run etcd: see etcdserver/apply/peer-releases.ts. */
export const PEER_RELEASES = "etcd-members.state";

/** The remaining TTLs of leases: see etcdserver/snapshots/remainder-file.ts. */
export const LEASE_REMAINDERS = "lease-remainders.state";

/** Whether the audit log is on: see boot/audit-state.ts. */
export const AUDIT_STATE = "audit-log.state";

export class Marker {
  readonly #file: string;
  #isSet: boolean;
  #writing = Promise.resolve();

  constructor(snapDir: string, name: string) {
    this.#file = path.join(snapDir, name);
    this.#isSet = fs.existsSync(this.#file);
  }

  get isSet(): boolean {
    return this.#isSet;
  }

  /** Resolves when the marker is durable. */
  set(): Promise<void> {
    return this.#change(true, () => fs.promises.writeFile(this.#file, "", { mode: 0o600 }));
  }

  clear(): Promise<void> {
    return this.#change(false, () => fs.promises.rm(this.#file, { force: true }));
  }

  #change(isSet: boolean, write: () => Promise<void>): Promise<void> {
    if (isSet !== this.#isSet) {
      // An earlier failure, as on a full disk, has gone to its own caller.
      this.#writing = this.#writing.then(write, write).then(() => systemFiles.syncDirectory(path.dirname(this.#file)));
    }
    this.#isSet = isSet;
    return this.#writing;
  }
}

export interface Markers {
  readonly unverified: Marker;
  readonly fromImport: Marker;
  readonly fromLeader: Marker;
  readonly etcdLog: Marker;
  readonly diskFull: Marker;
}

export const markersIn = (snapDir: string): Markers => ({
  unverified: new Marker(snapDir, UNVERIFIED_MARKER),
  fromImport: new Marker(snapDir, FROM_IMPORT_MARKER),
  fromLeader: new Marker(snapDir, FROM_LEADER_MARKER),
  etcdLog: new Marker(snapDir, ETCD_LOG_MARKER),
  diskFull: new Marker(snapDir, DISK_FULL_MARKER),
});
