/**
 * Copies the permissions of a file to its replacement. If a file has an ACL, the group bits of its mode are the ACL's
 * mask, so a copy of the mode alone would give the rights of the named users to the file's group. Node cannot read ACLs.
 */
import { type SpawnSyncReturns, spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { mountOf } from "@etcd-ts/formats/disk-space";

const GROUP_BITS = 0o070;

export interface Permissions {
  /** Its group bits are no more than the rights of the file's group. */
  readonly mode: number;
  /** In the form of getfacl(1); undefined if there is none, or if it cannot be read. */
  readonly acl?: string;
  /** The group bits of a file whose ACL cannot be read. */
  readonly mask?: number;
}

const run = (program: string, args: readonly string[]): SpawnSyncReturns<string> =>
  spawnSync(program, args, { encoding: "utf8", env: { PATH: `/usr/bin:/bin:${process.env["PATH"]}`, LC_ALL: "C" } });

/** The mark after the mode shows an ACL, but not which rights it gives to the group. NFS 4 has ACLs without a mask. */
const hasMask = (file: string): boolean =>
  run("ls", ["-ld", path.resolve(file)]).stdout?.[10] === "+" && mountOf(path.dirname(file))?.type !== "nfs4";

export function permissionsOf(file: string): Permissions {
  const mode = fs.statSync(file).mode & 0o7777;
  if ((mode & GROUP_BITS) === 0 || process.platform !== "linux") return { mode };

  const real = fs.realpathSync(file);
  // Prints only the entries, with numeric IDs, and nothing for a file without an ACL.
  const { status, stdout: acl } = run("getfacl", ["-cnEs", real]);
  if (status !== 0) return hasMask(real) ? { mode: mode & ~GROUP_BITS, mask: mode & GROUP_BITS } : { mode };

  const group = /^group::(...)$/m.exec(acl)?.[1];
  if (group === undefined) return { mode };
  const groupBits = Number.parseInt(group.replace(/\w/g, "1").replaceAll("-", "0"), 2) << 3;
  return { mode: mode & (~GROUP_BITS | groupBits), acl };
}

/** If the ACL cannot be set, the file has the mode alone, which gives nobody more rights. */
export function setPermissions(file: string, { mode, acl, mask }: Permissions): void {
  // A new file inherits the default ACL of its directory. Without a mask, the users in it would be locked out.
  const wanted = mask !== undefined && hasMask(file) ? mode | mask : mode;
  if ((fs.statSync(file).mode & 0o7777) !== wanted) fs.chmodSync(file, wanted);
  if (acl === undefined) return;

  // The mode decides for the owner and for the others.
  const entries = acl.split("\n").filter((line) => line !== "" && !/^(?:user|other)::/.test(line));
  run("setfacl", ["-m", entries.join(","), path.resolve(file)]);
}
