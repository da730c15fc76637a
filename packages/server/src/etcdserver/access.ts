// Identifies the user of a request, and checks permissions that involve no key: admin rights, or any valid user.
import { type ErrorKind, EtcdError } from "@etcd-ts/client/wire";
import type { Auth, Caller } from "../auth/index.ts";
import type { RequestContext } from "./api-types.ts";

/** Errors that etcd 3.5 reports with internal texts for Defragment, Hash, HashKV and Snapshot. */
const internalKinds: Partial<Record<ErrorKind, ErrorKind>> = {
  UserEmpty: "AuthInnerUserEmpty",
  UserNotFound: "AuthInnerUserNotFound",
  PermissionDenied: "AuthInnerPermissionDenied",
  InvalidAuthToken: "AuthInnerInvalidToken",
  AuthOldRevision: "AuthInnerOldRevision",
};

export class Access {
  readonly auth: Auth;

  constructor(auth: Auth) {
    this.auth = auth;
  }

  get isEnabled(): boolean {
    return this.auth.store.isEnabled;
  }

  /** Returns the authenticated user, or undefined if the caller is anonymous or auth is disabled. */
  caller(ctx: RequestContext): Caller | undefined | Promise<Caller | undefined> {
    return this.isEnabled ? this.auth.callerOf(ctx) : undefined;
  }

  async requireAdmin(ctx: RequestContext): Promise<void> {
    if (this.isEnabled) this.auth.store.checkAdmin(await this.auth.callerOf(ctx));
  }

  async requireAdminWithInternalErrors(ctx: RequestContext): Promise<void> {
    try {
      await this.requireAdmin(ctx);
    } catch (error) {
      const kind = error instanceof EtcdError ? internalKinds[error.kind] : undefined;
      throw kind ? new EtcdError(kind, { cause: error }) : error;
    }
  }

  /** Returns the authenticated user and refuses requests without one. */
  async requireUser(ctx: RequestContext): Promise<Caller | undefined> {
    if (!this.isEnabled) return undefined;
    const caller = await this.auth.callerOf(ctx);
    this.auth.store.checkNamed(caller);
    return caller;
  }
}
