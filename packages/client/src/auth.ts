/**
 * User, role and permission management. The client itself authenticates with `username` and `password` from its
 * options; use these calls to administer accounts.
 *
 * ```ts
 * await client.auth.userAdd("alice", "secret");
 * await client.auth.roleAdd("reader");
 * await client.auth.roleGrantPermission("reader", PermissionType.Read, "app/", { prefix: true });
 * await client.auth.userGrantRole("alice", "reader");
 * ```
 */
import { type BytesLike, type KeyRange, keyAndEnd } from "./bytes.ts";
import type { Client } from "./client.ts";
import type { CallOptions } from "./options.ts";
import type * as wire from "./wire/index.ts";
import { Auth } from "./wire/index.ts";

/** Client for etcd's Auth service. */
export class AuthClient {
  readonly #client: Client;

  constructor(client: Client) {
    this.#client = client;
  }

  /** Enables authentication. Requires a user `root` that has the role `root`. */
  enable(options: CallOptions = {}): Promise<wire.AuthEnableResponse> {
    return this.#client.call(Auth.methods.authEnable, {}, options);
  }

  /** Disables authentication. */
  disable(options: CallOptions = {}): Promise<wire.AuthDisableResponse> {
    return this.#client.call(Auth.methods.authDisable, {}, options);
  }

  /** Returns whether authentication is enabled, and the revision of the auth store. */
  status(options: CallOptions = {}): Promise<wire.AuthStatusResponse> {
    return this.#client.call(Auth.methods.authStatus, {}, options);
  }

  /** Requests a token for these credentials. The client's own token does not change. */
  authenticate(name: string, password: string, options: CallOptions = {}): Promise<wire.AuthenticateResponse> {
    return this.#client.call(Auth.methods.authenticate, { name, password }, options);
  }

  /** Adds a user with a password or, with `noPassword`, one that can authenticate only by client certificate. */
  userAdd(
    name: string,
    password: string,
    options: CallOptions & { noPassword?: boolean | undefined } = {},
  ): Promise<wire.AuthUserAddResponse> {
    const request = { name, password, options: { noPassword: options.noPassword ?? false } };
    return this.#client.call(Auth.methods.userAdd, request, options);
  }

  /** Returns the roles of a user. */
  userGet(name: string, options: CallOptions = {}): Promise<wire.AuthUserGetResponse> {
    return this.#client.call(Auth.methods.userGet, { name }, options);
  }

  /** Returns the names of all users. */
  userList(options: CallOptions = {}): Promise<wire.AuthUserListResponse> {
    return this.#client.call(Auth.methods.userList, {}, options);
  }

  userDelete(name: string, options: CallOptions = {}): Promise<wire.AuthUserDeleteResponse> {
    return this.#client.call(Auth.methods.userDelete, { name }, options);
  }

  /** Changes a user's password. Earlier tokens of this user become invalid. */
  userChangePassword(
    name: string,
    password: string,
    options: CallOptions = {},
  ): Promise<wire.AuthUserChangePasswordResponse> {
    return this.#client.call(Auth.methods.userChangePassword, { name, password }, options);
  }

  /** Grants a role to a user. */
  userGrantRole(user: string, role: string, options: CallOptions = {}): Promise<wire.AuthUserGrantRoleResponse> {
    return this.#client.call(Auth.methods.userGrantRole, { user, role }, options);
  }

  /** Revokes a role from a user. */
  userRevokeRole(name: string, role: string, options: CallOptions = {}): Promise<wire.AuthUserRevokeRoleResponse> {
    return this.#client.call(Auth.methods.userRevokeRole, { name, role }, options);
  }

  /** Adds a role without permissions. */
  roleAdd(name: string, options: CallOptions = {}): Promise<wire.AuthRoleAddResponse> {
    return this.#client.call(Auth.methods.roleAdd, { name }, options);
  }

  /** Returns the permissions of a role. */
  roleGet(role: string, options: CallOptions = {}): Promise<wire.AuthRoleGetResponse> {
    return this.#client.call(Auth.methods.roleGet, { role }, options);
  }

  /** Returns the names of all roles. */
  roleList(options: CallOptions = {}): Promise<wire.AuthRoleListResponse> {
    return this.#client.call(Auth.methods.roleList, {}, options);
  }

  /** Deletes a role and revokes it from all users. */
  roleDelete(role: string, options: CallOptions = {}): Promise<wire.AuthRoleDeleteResponse> {
    return this.#client.call(Auth.methods.roleDelete, { role }, options);
  }

  /** Grants read, write or both on a key or range. Granting the same range again replaces the permission type. */
  roleGrantPermission(
    role: string,
    permType: number,
    key: BytesLike,
    options: CallOptions & KeyRange = {},
  ): Promise<wire.AuthRoleGrantPermissionResponse> {
    const request = { name: role, perm: { permType, ...keyAndEnd(key, options) } };
    return this.#client.call(Auth.methods.roleGrantPermission, request, options);
  }

  /** Revokes a permission. Key and range must match the grant exactly. */
  roleRevokePermission(
    role: string,
    key: BytesLike,
    options: CallOptions & KeyRange = {},
  ): Promise<wire.AuthRoleRevokePermissionResponse> {
    return this.#client.call(Auth.methods.roleRevokePermission, { role, ...keyAndEnd(key, options) }, options);
  }
}
