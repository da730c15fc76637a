/** Auth service: forwards every call to the server. */
import { Auth } from "@etcd-ts/client/wire";
import type { CallContext, ServiceRegistration } from "../../rpc/index.ts";
import { type ApiDeps, callerOf } from "./context.ts";

export function authService({ server }: ApiDeps): ServiceRegistration {
  const handlers: Record<string, unknown> = {};
  for (const name of Object.keys(Auth.methods) as (keyof typeof Auth.methods)[]) {
    handlers[name] = (request: never, call: CallContext) => server.users[name](request, callerOf(call));
  }
  return { service: Auth, handlers };
}
