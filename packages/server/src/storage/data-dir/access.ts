/** Decides whether the owner of a member's file can go on using a replacement that belongs to another user. */
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { permissionsOf } from "./permissions.ts";

const GROUP_WRITES = 0o020;
const OTHERS_WRITE = 0o002;
const SET_GROUP = 0o2000;

/** A container knows few users. There, `fsGroup` marks the folders, and a runtime gives a bare user ID the group 0. */
function isOwnerInGroup(file: string, { uid, gid }: fs.Stats): boolean {
  const { status, stdout } = spawnSync("id", ["-G", String(uid)], { encoding: "utf8" });
  if (status === 0) return stdout.trim().split(" ").includes(String(gid));
  return gid === uid || gid === 0 || (fs.statSync(path.dirname(file)).mode & SET_GROUP) !== 0;
}

/** A user who writes only through an ACL cannot give a new file the group of this one. */
function canKeepGroup(file: string, { gid }: fs.Stats): boolean {
  const folder = fs.statSync(path.dirname(file));
  return process.getgroups?.().includes(gid) || (folder.gid === gid && (folder.mode & SET_GROUP) !== 0);
}

/** Returns whether the owner of a file or folder could write to one of this user that has the same group and mode. */
export function ownerKeepsAccess(file: string): boolean {
  const stat = fs.statSync(file);
  const own = process.geteuid?.();
  // Root gives its files away, and as their user needs no rights.
  if (own === undefined || own === 0 || stat.uid === 0 || stat.uid === own) return true;
  if (stat.mode & OTHERS_WRITE) return true;
  return (permissionsOf(file).mode & GROUP_WRITES) !== 0 && canKeepGroup(file, stat) && isOwnerInGroup(file, stat);
}

/** Returns whether users other than the owner may write to a file. */
export const isShared = ({ mode }: fs.Stats): boolean => (mode & (GROUP_WRITES | OTHERS_WRITE)) !== 0;

/** Throws unless this user may write the file, and its owner could still do so after this user has replaced it. */
export function requireReplaceable(file: string): void {
  const stat = fs.statSync(file, { throwIfNoEntry: false });
  const own = process.geteuid?.();
  if (!stat || own === undefined || own === 0 || stat.uid === own) return;
  fs.accessSync(file, fs.constants.W_OK);
  requireOwnerAccess(
    file,
    `${file} would get a new owner, and its present owner might lose access; nothing was changed`,
  );
}

/** Throws unless the owner of a database could write to `file`, which this user is about to create. */
export function requireCreatable(database: string, file: string): void {
  requireOwnerAccess(database, `${file} must be created, and the owner of the database might be unable to write to it`);
}

function requireOwnerAccess(file: string, text: string): void {
  if (ownerKeepsAccess(file)) return;
  throw new Error(text, { cause: Object.assign(new Error("not permitted"), { code: "EPERM", path: file }) });
}
