// Requests of the Auth service. All of them go through raft; requests about users and roles are checked during apply.
import type { Auth, AuthenticateResponse, RequestOf, ResponseHeader, ResponseOf } from "@etcd-ts/client/wire";
import { checkNewName } from "../auth/index.ts";
import type { Access } from "./access.ts";
import type { RequestContext } from "./api-types.ts";
import type { Body, Proposals } from "./proposals.ts";
import type { Reads } from "./reads.ts";

export interface UsersDeps {
  readonly access: Access;
  readonly proposals: Proposals;
  readonly reads: Pick<Reads, "linearizable">;
}

type Methods = typeof Auth.methods;

/** Implementation of one method of the service. */
type Method<Name extends keyof Methods> = (
  request: RequestOf<Methods[Name]>,
  ctx: RequestContext,
) => Promise<ResponseOf<Methods[Name]>>;

export class Users {
  readonly #deps: UsersDeps;

  constructor(deps: UsersDeps) {
    this.#deps = deps;
  }

  async #ask<T extends { header: ResponseHeader | undefined }>(body: Body, ctx: RequestContext): Promise<T> {
    return this.#deps.proposals.ask<T>(body, ctx);
  }

  readonly authenticate: Method<"authenticate"> = async (request, ctx) => {
    const { access, proposals, reads } = this.#deps;
    await reads.linearizable(ctx);
    for (;;) {
      const login = await access.auth.login(request, ctx);
      const applied = await proposals.proposeLocally({ authenticate: login.request });
      const token = await access.auth.finishLogin(login, (applied.response as AuthenticateResponse).token);
      if (token !== undefined) return { header: proposals.headerOf(applied), token };
    }
  };

  /** Checks the caller before the password is hashed, which is expensive. */
  readonly userAdd: Method<"userAdd"> = async (request, ctx) => {
    const { access } = this.#deps;
    await access.requireAdmin(ctx);
    return this.#ask({ authUserAdd: await access.auth.hashNewUser(request, ctx) }, ctx);
  };

  readonly userChangePassword: Method<"userChangePassword"> = async (request, ctx) => {
    const { access } = this.#deps;
    await access.requireAdmin(ctx);
    return this.#ask({ authUserChangePassword: await access.auth.hashNewPassword(request, ctx) }, ctx);
  };

  readonly roleAdd: Method<"roleAdd"> = async (request, ctx) => {
    checkNewName(request.name);
    return this.#ask({ authRoleAdd: request }, ctx);
  };

  readonly authEnable: Method<"authEnable"> = (request, ctx) => this.#ask({ authEnable: request }, ctx);
  readonly authDisable: Method<"authDisable"> = (request, ctx) => this.#ask({ authDisable: request }, ctx);
  readonly authStatus: Method<"authStatus"> = (request, ctx) => this.#ask({ authStatus: request }, ctx);
  readonly userGet: Method<"userGet"> = (request, ctx) => this.#ask({ authUserGet: request }, ctx);
  readonly userList: Method<"userList"> = (request, ctx) => this.#ask({ authUserList: request }, ctx);
  readonly userDelete: Method<"userDelete"> = (request, ctx) => this.#ask({ authUserDelete: request }, ctx);
  readonly userGrantRole: Method<"userGrantRole"> = (request, ctx) => this.#ask({ authUserGrantRole: request }, ctx);
  readonly userRevokeRole: Method<"userRevokeRole"> = (request, ctx) => this.#ask({ authUserRevokeRole: request }, ctx);
  readonly roleGet: Method<"roleGet"> = (request, ctx) => this.#ask({ authRoleGet: request }, ctx);
  readonly roleList: Method<"roleList"> = (request, ctx) => this.#ask({ authRoleList: request }, ctx);
  readonly roleDelete: Method<"roleDelete"> = (request, ctx) => this.#ask({ authRoleDelete: request }, ctx);
  readonly roleGrantPermission: Method<"roleGrantPermission"> = (request, ctx) =>
    this.#ask({ authRoleGrantPermission: request }, ctx);
  readonly roleRevokePermission: Method<"roleRevokePermission"> = (request, ctx) =>
    this.#ask({ authRoleRevokePermission: request }, ctx);
}
