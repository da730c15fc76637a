// Requests of the Auth service. All of them go through raft; requests about users and roles are checked during apply.
import type { Auth, AuthenticateResponse, RequestOf, ResponseOf } from "@etcd-ts/client/wire";
import { checkNewName } from "../auth/index.ts";
import type { RequestContext } from "./api-types.ts";
import type { Body } from "./proposals.ts";
import type { Components } from "./server-deps.ts";

type Methods = typeof Auth.methods;

/** One function per method of the service. */
export type Users = {
  readonly [Name in keyof Methods]: (
    request: RequestOf<Methods[Name]>,
    ctx: RequestContext,
  ) => Promise<ResponseOf<Methods[Name]>>;
};

export function createUsers({ access, proposals, reads }: Pick<Components, "access" | "proposals" | "reads">): Users {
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
    authStatus: (request, ctx) => ask({ authStatus: request }, ctx),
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
