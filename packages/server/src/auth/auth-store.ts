/**
 * Users, roles and permissions: the replicated state of auth. It is a function of the log: only {@link AuthStore.apply}
 * changes rows, inside the open batch; all other methods read.
 *
 * Every change of users or roles increments the auth revision, and so does AuthDisable; AuthEnable does not. Each
 * proposal carries the revision and the user name, so that a change of permissions between authorization and apply is
 * detected.
 *
 * A user's permissions are merged from all its roles on first use and cached until the next change. Invariant: the
 * cache never holds permissions older than {@link AuthStore.revision}.
 */
import {
  type AuthUserAddRequest,
  type AuthUserChangePasswordRequest,
  type DeleteRangeRequest,
  EtcdError,
  type Permission,
  PermissionType,
  type PutRequest,
  type TxnRequest,
} from "@etcd-ts/client/wire";
import { stringBytes } from "@etcd-ts/client/wire/internal";
import { compareBytes, EMPTY_BYTES, equalBytes, utf8Text } from "../lib/bytes.ts";
import type { Logger } from "../lib/log.ts";
import { Role, User } from "../pb/authpb.ts";
import type { InternalRaftRequest, RequestHeader } from "../pb/etcdserverpb.ts";
import type { Backend, BackendReader, BackendTxn } from "../storage/index.ts";
import { KeyRanges } from "./key-ranges.ts";
import { hashOldPassword } from "./passwords.ts";
import {
  checkNewName,
  compareNames,
  nameOf,
  hasSetting,
  readIsEnabled,
  readRevision,
  roleRows,
  userRows,
  writeIsEnabled,
  writeRevision,
} from "./rows.ts";
import type { TokenStore } from "./tokens.ts";
import type { Caller, LeaseKeys } from "./types.ts";

const ROOT = "root";
const ANONYMOUS: Caller = { username: "", authRevision: 0 };

export interface AuthStoreOptions {
  readonly backend: Backend;
  readonly leases: LeaseKeys;
  readonly tokens: TokenStore;
  readonly bcryptCost: number;
  readonly logger: Logger;
  /** Called during apply whenever a permission may have changed. */
  readonly onChange?: () => void;
}

interface UserPermissions {
  readonly isRoot: boolean;
  readonly read: KeyRanges;
  readonly write: KeyRanges;
}

type Access = "read" | "write";

export class AuthStore {
  readonly #leases: LeaseKeys;
  readonly #tokens: TokenStore;
  readonly #bcryptCost: number;
  readonly #logger: Logger;
  readonly #onChange: (() => void) | undefined;
  #reader: BackendReader;
  #isEnabled = false;
  #revision = 0;
  readonly #permissions = new Map<string, UserPermissions>();

  constructor({ backend, leases, tokens, bcryptCost, logger, onChange }: AuthStoreOptions) {
    this.#onChange = onChange;
    this.#leases = leases;
    this.#tokens = tokens;
    this.#bcryptCost = bcryptCost;
    this.#logger = logger;
    this.#reader = backend;
    // A new store begins at auth revision 1, as in etcd.
    if (readRevision(backend) === 0) backend.write((tx) => writeRevision(tx, 1));
    this.reload(backend);
  }

  get isEnabled(): boolean {
    return this.#isEnabled;
  }

  get revision(): number {
    return this.#revision;
  }

  /** Reloads the cached state, at startup and after a snapshot was installed. */
  reload(reader: BackendReader): void {
    this.#reader = reader;
    this.#isEnabled = readIsEnabled(reader);
    const revision = readRevision(reader);
    // Entries skipped by a snapshot may have changed passwords or deleted users, so drop all simple tokens.
    if (!this.#isEnabled || revision !== this.#revision) this.#tokens.disable();
    if (this.#isEnabled) this.#tokens.enable();
    this.#revision = revision;
    this.#forgetPermissions();
  }

  /** For a database that may have lost the setting: enables auth if root could administer it. Returns whether it has. */
  enableIfUnset(tx: BackendTxn): boolean {
    if (hasSetting(tx) || !userRows.get(tx, ROOT)?.roles.includes(ROOT)) return false;
    this.#enable(tx);
    return true;
  }

  user(name: string): User | undefined {
    return userRows.get(this.#reader, name);
  }

  // Authorization. All of these checks pass while auth is disabled.

  /** Throws unless the caller may read every key of the range. */
  checkRange(caller: Caller | undefined, key: Uint8Array, rangeEnd: Uint8Array): void {
    this.#checkKeys(caller, key, rangeEnd, "read");
  }

  /** Returns whether the user may read every key of the range now. Unlike {@link checkRange}, it logs nothing. */
  mayRead(username: string, key: Uint8Array, rangeEnd: Uint8Array): boolean {
    const permissions = this.#permissionsOf(username);
    return permissions !== undefined && (permissions.isRoot || permissions.read.covers(key, rangeEnd));
  }

  checkPut(caller: Caller | undefined, request: PutRequest, checkedLeases?: Set<bigint>): void {
    if (!this.#isEnabled) return;
    this.#checkKeys(caller, request.key, EMPTY_BYTES, "write");
    // Attaching a key to a lease requires permission to revoke the lease.
    if (request.lease !== 0n && !checkedLeases?.has(request.lease)) this.checkLease(caller, request.lease, "write");
    checkedLeases?.add(request.lease);
    if (request.prevKv) this.#checkKeys(caller, request.key, EMPTY_BYTES, "read");
  }

  checkDeleteRange(caller: Caller | undefined, request: DeleteRangeRequest): void {
    this.#checkKeys(caller, request.key, request.rangeEnd, "write");
    if (request.prevKv) this.#checkKeys(caller, request.key, request.rangeEnd, "read");
  }

  /** Checks every operation of both branches, at every level of nesting. */
  checkTxn(caller: Caller | undefined, request: TxnRequest, checkedLeases = new Set<bigint>()): void {
    if (!this.#isEnabled) return;
    for (const { key, rangeEnd } of request.compare) this.checkRange(caller, key, rangeEnd);
    for (const branch of [request.success, request.failure]) {
      for (const { request: operation } of branch) {
        switch (operation?.kind) {
          case "requestRange":
            this.checkRange(caller, operation.value.key, operation.value.rangeEnd);
            break;
          case "requestPut":
            this.checkPut(caller, operation.value, checkedLeases);
            break;
          case "requestDeleteRange":
            this.checkDeleteRange(caller, operation.value);
            break;
          case "requestTxn":
            this.checkTxn(caller, operation.value, checkedLeases);
            break;
        }
      }
    }
  }

  /** Throws unless the caller may read these keys, which are attached to a lease. */
  checkLeaseKeys(caller: Caller | undefined, keys: readonly Uint8Array[]): void {
    if (!this.#isEnabled || this.#isRoot(caller)) return;
    for (const key of keys) this.#checkKeys(caller, key, EMPTY_BYTES, "read");
  }

  /** Throws unless the caller may read, or write, every key attached to the lease. */
  checkLease(caller: Caller | undefined, id: bigint, access: Access): void {
    if (!this.#isEnabled || this.#isRoot(caller)) return;
    const user = caller ?? ANONYMOUS;
    // A lease can have millions of keys, so check only the first one in each permitted interval.
    for (let key = this.#leases.firstKeyOfLease(id, EMPTY_BYTES); key;) {
      this.#checkKeys(user, key, EMPTY_BYTES, access);
      const gap = this.#permissionsOf(user.username)?.[access].gapAfter(key);
      key = gap && this.#leases.firstKeyOfLease(id, gap);
    }
  }

  #isRoot(caller: Caller | undefined): boolean {
    return !!caller?.username && this.#permissionsOf(caller.username)?.isRoot === true;
  }

  /** Throws if the caller is anonymous. */
  checkNamed(caller: Caller | undefined): void {
    if (this.#isEnabled && !caller) throw new EtcdError("UserEmpty");
  }

  /** Throws unless the caller has the root role. */
  checkAdmin(caller: Caller | undefined): void {
    if (!this.#isEnabled) return;
    if (!caller || caller.username === "") throw new EtcdError("UserEmpty");
    const permissions = this.#permissionsOf(caller.username);
    if (!permissions) throw new EtcdError("UserNotFound");
    if (!permissions.isRoot) throw new EtcdError("PermissionDenied");
  }

  #checkKeys(caller: Caller | undefined, key: Uint8Array, rangeEnd: Uint8Array, access: Access): void {
    if (!this.#isEnabled) return;
    if (!caller || caller.authRevision === 0) throw new EtcdError("UserEmpty");
    if (caller.authRevision < this.#revision) {
      const error = new EtcdError("AuthOldRevision");
      this.#logger.warn("request auth revision is less than current node auth revision", {
        "current node auth revision": this.#revision,
        "request auth revision": caller.authRevision,
        "request key": utf8Text(key),
        error: logTextOf(error),
      });
      throw error;
    }
    const permissions = this.#permissionsOf(caller.username);
    if (!permissions) {
      this.#logger.error("cannot find a user for permission check", { "user-name": caller.username });
      throw new EtcdError("PermissionDenied");
    }
    if (!permissions.isRoot && !permissions[access].covers(key, rangeEnd)) throw new EtcdError("PermissionDenied");
  }

  #permissionsOf(username: string): UserPermissions | undefined {
    const cached = this.#permissions.get(username);
    if (cached) return cached;
    const user = userRows.get(this.#reader, username);
    if (!user) return undefined;
    const granted = user.roles.flatMap((role) => roleRows.get(this.#reader, role)?.keyPermission ?? []);
    const rangesOf = (type: number) =>
      new KeyRanges(granted.filter(({ permType }) => permType === type || permType === PermissionType.ReadWrite));
    const permissions = {
      isRoot: user.roles.includes(ROOT),
      read: rangesOf(PermissionType.Read),
      write: rangesOf(PermissionType.Write),
    };
    this.#permissions.set(username, permissions);
    return permissions;
  }

  /** Authorizes a committed request at apply, for the user named in its header. */
  checkApply(request: InternalRaftRequest, header: RequestHeader | undefined): void {
    if (!this.#isEnabled) return;
    const caller = header ?? ANONYMOUS;
    if (request.put) this.checkPut(caller, request.put);
    else if (request.range) this.checkRange(caller, request.range.key, request.range.rangeEnd);
    else if (request.deleteRange) this.checkDeleteRange(caller, request.deleteRange);
    else if (request.txn) this.checkTxn(caller, request.txn);
    else if (request.leaseRevoke) this.checkLease(caller, request.leaseRevoke.id, "write");
    else if (request.authUserGet) {
      if (request.authUserGet.name !== caller.username) this.checkAdmin(caller);
    } else if (request.authRoleGet) {
      if (!this.#hasRole(caller.username, request.authRoleGet.role)) this.checkAdmin(caller);
    } else if (requiresAdmin(request)) this.checkAdmin(caller);
  }

  #hasRole(username: string, role: string): boolean {
    const user = userRows.get(this.#reader, username);
    if (user) return user.roles.includes(role);
    this.#logger.warn("'has-role' requested for non-existing user", { "user-name": username, "role-name": role });
    return false;
  }

  // Requests that are applied from the log.

  /** Applies an auth request. Returns the response without its header, or undefined if it is not an auth request. */
  apply(tx: BackendTxn, request: InternalRaftRequest, index: number): object | undefined {
    if (request.authenticate) return this.#authenticate(tx, request.authenticate, index);
    if (request.authStatus) return { enabled: this.#isEnabled, authRevision: this.#revision };
    if (request.authUserGet) return { roles: existingUser(tx, request.authUserGet.name).roles };
    if (request.authRoleGet) return { perm: existingRole(tx, request.authRoleGet.role).keyPermission };
    if (request.authUserList) return { users: userRows.all(tx).map(nameOf) };
    if (request.authRoleList) return { roles: roleRows.all(tx).map(nameOf) };

    if (request.authEnable) this.#enable(tx);
    else if (request.authDisable) this.#disable(tx);
    else if (request.authUserAdd) this.#userAdd(tx, request.authUserAdd, index);
    else if (request.authUserDelete) this.#userDelete(tx, request.authUserDelete.name);
    else if (request.authUserChangePassword) this.#userChangePassword(tx, request.authUserChangePassword, index);
    else if (request.authUserGrantRole) this.#userGrantRole(tx, request.authUserGrantRole);
    else if (request.authUserRevokeRole) this.#userRevokeRole(tx, request.authUserRevokeRole);
    else if (request.authRoleAdd) this.#roleAdd(tx, request.authRoleAdd.name);
    else if (request.authRoleGrantPermission) this.#roleGrantPermission(tx, request.authRoleGrantPermission);
    else if (request.authRoleRevokePermission) this.#roleRevokePermission(tx, request.authRoleRevokePermission);
    else if (request.authRoleDelete) this.#roleDelete(tx, request.authRoleDelete.role);
    else return undefined;
    return {};
  }

  #forgetPermissions(): void {
    this.#permissions.clear();
    this.#onChange?.();
  }

  #changed(tx: BackendTxn): void {
    this.#revision++;
    writeRevision(tx, this.#revision);
    this.#forgetPermissions();
  }

  #enable(tx: BackendTxn): void {
    if (this.#isEnabled) {
      this.#logger.info("authentication is already enabled; ignored auth enable request");
      return;
    }
    const root = userRows.get(tx, ROOT);
    if (!root) throw new EtcdError("RootUserNotExist");
    if (!root.roles.includes(ROOT)) throw new EtcdError("RootRoleNotExist");
    writeIsEnabled(tx, true);
    this.#isEnabled = true;
    this.#tokens.enable();
    this.#forgetPermissions();
    this.#logger.info("enabled authentication");
  }

  #disable(tx: BackendTxn): void {
    if (!this.#isEnabled) return;
    writeIsEnabled(tx, false);
    this.#changed(tx);
    this.#isEnabled = false;
    this.#tokens.disable();
    this.#logger.info("disabled authentication");
  }

  /** The password was checked before the request was proposed. */
  #authenticate(tx: BackendTxn, request: { name: string; simpleToken: string }, index: number): object {
    if (!this.#isEnabled) throw new EtcdError("AuthNotEnabled");
    const user = userRows.get(tx, request.name);
    if (!user || user.options?.noPassword) throw new EtcdError("AuthFailed");
    return { token: this.#tokens.assign({ username: request.name, prefix: request.simpleToken, index }) };
  }

  #userAdd(tx: BackendTxn, request: AuthUserAddRequest, index: number): void {
    const { name, options = { noPassword: false } } = request;
    if (name === "") throw new EtcdError("UserEmpty");
    if (userRows.get(tx, name)) throw new EtcdError("UserAlreadyExist");
    checkNewName(name);
    const password = options.noPassword ? EMPTY_BYTES : this.#selectPassword(request, index);
    userRows.put(tx, { ...User.create(), name: stringBytes(name), password, options });
    this.#changed(tx);
    this.#logger.info("added a user", { "user-name": name });
  }

  #userDelete(tx: BackendTxn, name: string): void {
    if (this.#isEnabled && name === ROOT) {
      this.#logger.error("cannot delete 'root' user", { "user-name": name });
      throw new EtcdError("InvalidAuthManagement");
    }
    const user = existingUser(tx, name);
    userRows.delete(tx, name);
    this.#changed(tx);
    this.#tokens.invalidateUser(name);
    this.#logger.info("deleted a user", { "user-name": name, "user-roles": user.roles });
  }

  #userChangePassword(tx: BackendTxn, request: AuthUserChangePasswordRequest, index: number): void {
    const user = existingUser(tx, request.name);
    const password = user.options?.noPassword ? EMPTY_BYTES : this.#selectPassword(request, index);
    userRows.put(tx, { ...user, password });
    this.#changed(tx);
    this.#tokens.invalidateUser(request.name);
    this.#logger.info("changed a password of a user", { "user-name": request.name, "user-roles": user.roles });
  }

  /** Returns the bcrypt hash to store. */
  #selectPassword(request: { name: string; password: string; hashedPassword: string }, index: number): Uint8Array {
    const { name, password, hashedPassword } = request;
    if (password !== "" && hashedPassword === "") {
      // A log entry written by a server before 3.5, which hashed passwords at apply.
      return hashOldPassword({ password, cost: this.#bcryptCost, seed: `${name}/${index}` });
    }
    if (!/^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/.test(hashedPassword)) {
      throw new EtcdError("NoPasswordUser");
    }
    return Buffer.from(hashedPassword, "base64");
  }

  #userGrantRole(tx: BackendTxn, { user: name, role }: { user: string; role: string }): void {
    const user = existingUser(tx, name);
    // The root role needs no row.
    if (role !== ROOT) existingRole(tx, role);
    if (user.roles.includes(role)) {
      this.#logger.warn("ignored grant role request to a user", {
        "user-name": name,
        "user-roles": user.roles,
        "duplicate-role-name": role,
      });
      return;
    }
    const roles = [...user.roles, role].sort(compareNames);
    userRows.put(tx, { ...user, roles });
    this.#changed(tx);
    this.#logger.info("granted a role to a user", { "user-name": name, "user-roles": roles, "added-role-name": role });
  }

  #userRevokeRole(tx: BackendTxn, { name, role }: { name: string; role: string }): void {
    if (this.#isEnabled && name === ROOT && role === ROOT) {
      this.#logger.error("'root' user cannot revoke 'root' role", { "user-name": name, "role-name": role });
      throw new EtcdError("InvalidAuthManagement");
    }
    const user = existingUser(tx, name);
    const roles = user.roles.filter((each) => each !== role);
    if (roles.length === user.roles.length) throw new EtcdError("RoleNotGranted");
    userRows.put(tx, { ...user, roles });
    this.#changed(tx);
    this.#logger.info("revoked a role from a user", {
      "user-name": name,
      "old-user-roles": user.roles,
      "new-user-roles": roles,
      "revoked-role-name": role,
    });
  }

  #roleAdd(tx: BackendTxn, name: string): void {
    if (name === "") throw new EtcdError("RoleEmpty");
    if (roleRows.get(tx, name)) throw new EtcdError("RoleAlreadyExist");
    checkNewName(name);
    roleRows.put(tx, Role.create({ name: stringBytes(name) }));
    this.#changed(tx);
    this.#logger.info("created a role", { "role-name": name });
  }

  #roleGrantPermission(tx: BackendTxn, request: { name: string; perm: Permission | undefined }): void {
    const { name, perm } = request;
    if (!perm) throw new EtcdError("PermissionNotGiven");
    if (!isPermissionRange(perm.key, perm.rangeEnd)) throw new EtcdError("InvalidAuthManagement");
    const role = existingRole(tx, name);
    // As in etcd, if several permissions start at the same key, only the first is compared with the new range.
    const at = role.keyPermission.findIndex(({ key }) => compareBytes(key, perm.key) >= 0);
    const first = role.keyPermission[at];
    const keyPermission =
      first && equalBytes(first.key, perm.key) && equalBytes(first.rangeEnd, perm.rangeEnd)
        ? role.keyPermission.with(at, { ...first, permType: perm.permType })
        : [...role.keyPermission, perm].sort((a, b) => compareBytes(a.key, b.key));
    roleRows.put(tx, { ...role, keyPermission });
    this.#changed(tx);
    this.#logger.info("granted/updated a permission to a user", {
      "user-name": name,
      "permission-name": permissionNames[perm.permType] ?? "",
    });
  }

  #roleRevokePermission(tx: BackendTxn, request: { role: string; key: Uint8Array; rangeEnd: Uint8Array }): void {
    const { role: name, key, rangeEnd } = request;
    const role = existingRole(tx, name);
    const keyPermission = role.keyPermission.filter(
      (perm) => !equalBytes(perm.key, key) || !equalBytes(perm.rangeEnd, rangeEnd),
    );
    if (keyPermission.length === role.keyPermission.length) throw new EtcdError("PermissionNotGranted");
    roleRows.put(tx, { ...role, keyPermission });
    this.#changed(tx);
    this.#logger.info("revoked a permission on range", {
      "role-name": name,
      key: utf8Text(key),
      "range-end": utf8Text(rangeEnd),
    });
  }

  #roleDelete(tx: BackendTxn, name: string): void {
    if (this.#isEnabled && name === ROOT) {
      this.#logger.error("cannot delete 'root' role", { "role-name": name });
      throw new EtcdError("InvalidAuthManagement");
    }
    existingRole(tx, name);
    roleRows.delete(tx, name);
    for (const user of userRows.all(tx)) {
      if (user.roles.includes(name)) userRows.put(tx, { ...user, roles: user.roles.filter((role) => role !== name) });
    }
    this.#changed(tx);
    this.#logger.info("deleted a role", { "role-name": name });
  }
}

const permissionNames: readonly string[] = ["READ", "WRITE", "READWRITE"];

function existingUser(reader: BackendReader, name: string): User {
  const user = userRows.get(reader, name);
  if (!user) throw new EtcdError("UserNotFound");
  return user;
}

function existingRole(reader: BackendReader, name: string): Role {
  const role = roleRows.get(reader, name);
  if (!role) throw new EtcdError("RoleNotFound");
  return role;
}

/**
 * Returns whether the range is valid for a permission: a single key, [key, end) with end > key, or all keys from `key`
 * on.
 */
function isPermissionRange(key: Uint8Array, rangeEnd: Uint8Array): boolean {
  if (key.length === 0) return false;
  if (rangeEnd.length === 0 || (rangeEnd.length === 1 && rangeEnd[0] === 0)) return true;
  return compareBytes(key, rangeEnd) < 0;
}

/**
 * Returns whether the request requires the root role: all auth requests except Authenticate and queries that users may
 * make about themselves.
 */
function requiresAdmin(request: InternalRaftRequest): boolean {
  return (
    request.authEnable !== undefined ||
    request.authDisable !== undefined ||
    request.authStatus !== undefined ||
    request.authUserAdd !== undefined ||
    request.authUserDelete !== undefined ||
    request.authUserChangePassword !== undefined ||
    request.authUserGrantRole !== undefined ||
    request.authUserRevokeRole !== undefined ||
    request.authUserList !== undefined ||
    request.authRoleAdd !== undefined ||
    request.authRoleGrantPermission !== undefined ||
    request.authRoleRevokePermission !== undefined ||
    request.authRoleDelete !== undefined ||
    request.authRoleList !== undefined
  );
}

/** Returns the error text for the server's log, with the prefix "auth: " instead of "etcdserver: ". */
export function logTextOf(error: EtcdError): string {
  if (error.kind === "AuthOldRevision") return "auth: revision in header is old";
  return error.message.replace(/^etcdserver: /, "auth: ");
}
