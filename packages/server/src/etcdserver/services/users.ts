// Requests of the Auth service. Requests about users and roles go through raft, and are checked during apply.
import type { Auth, AuthenticateResponse, RequestOf, ResponseOf } from "@etcd-ts/client/wire";
import { checkNewName } from "../../auth/index.ts";
import type { RequestContext } from "../api-types.ts";
import type { Body, Proposals } from "../consensus/proposals.ts";
import type { Access } from "../access.ts";
import type { Headers } from "../headers.ts";
import type { Reads } from "./reads.ts";
import type { StateMachine } from "../apply/state-machine.ts";

type Methods = typeof Auth.methods;

/** One function per method of the service. */
export type Users = {
  readonly [Name in keyof Methods]: (
    request: RequestOf<Methods[Name]>,
    ctx: RequestContext,
  ) => Promise<ResponseOf<Methods[Name]>>;
};

interface UsersDeps extends Pick<StateMachine, "cluster"> {
  readonly access: Access;
  readonly headers: Headers;
  readonly proposals: Proposals;
  readonly reads: Reads;
}

export function createUsers({ access, cluster, headers, proposals, reads }: UsersDeps): Users {
  const ask = async <T>(body: Body, ctx: RequestContext): Promise<T> => proposals.ask<T>(body, ctx);
  return {
    async authenticate(request, ctx) {
      await reads.linearizable(ctx);
      for (;;) {
        const login = await access.auth.login(request, ctx);
        const applied = await proposals.proposeLocally({ authenticate: login.request });
        const token = await access.auth.finishLogin(login, (applied.response as AuthenticateResponse).token);
        if (token !== undefined) return { header: proposals.headerOf(applied), token };
      }
    },
    async userAdd(request, ctx) {
      // Check the caller before the password is hashed, which is expensive.
      await access.requireAdmin(ctx);
      return ask({ authUserAdd: await access.auth.hashNewUser(request, ctx) }, ctx);
    },
    async userChangePassword(request, ctx) {
      await access.requireAdmin(ctx);
      return ask({ authUserChangePassword: await access.auth.hashNewPassword(request, ctx) }, ctx);
    },
    async roleAdd(request, ctx) {
      checkNewName(request.name);
      return ask({ authRoleAdd: request }, ctx);
    },
    authEnable: (request, ctx) => ask({ authEnable: request }, ctx),
    authDisable: (request, ctx) => ask({ authDisable: request }, ctx),
    async authStatus(request, ctx) {
      if (!cluster.release.isAuthStatusPublic) return ask({ authStatus: request }, ctx);
      // No token is needed, but an invalid one is refused.
      await access.caller(ctx);
      // A read, so that callers without a login cannot fill the log.
      await reads.linearizable(ctx);
      return { header: headers.now(), enabled: access.isEnabled, authRevision: access.auth.store.revision };
    },
    userGet: (request, ctx) => ask({ authUserGet: request }, ctx),
    userList: (request, ctx) => ask({ authUserList: request }, ctx),
    userDelete: (request, ctx) => ask({ authUserDelete: request }, ctx),
    userGrantRole: (request, ctx) => ask({ authUserGrantRole: request }, ctx),
    userRevokeRole: (request, ctx) => ask({ authUserRevokeRole: request }, ctx),
    roleGet: (request, ctx) => ask({ authRoleGet: request }, ctx),
    roleList: (request, ctx) => ask({ authRoleList: request }, ctx),
    roleDelete: (request, ctx) => ask({ authRoleDelete: request }, ctx),
    roleGrantPermission: (request, ctx) => ask({ authRoleGrantPermission: request }, ctx),
    roleRevokePermission: (request, ctx) => ask({ authRoleRevokePermission: request }, ctx),
  };
}
