/** v3lock service: a distributed mutex, for clients that do not implement their own. */
import { EtcdError, Lock } from "@etcd-ts/client/wire";
import { type ServiceRegistration, serve } from "../../rpc/index.ts";
import { type ApiDeps, callerOf } from "./context.ts";
import { chargeWaitingCall, LocalClient } from "./local-client.ts";

export function lockService({ server, clock }: ApiDeps): ServiceRegistration {
  return serve(Lock, {
    async lock(request, call) {
      chargeWaitingCall(call, request.name.length);
      const { name, lease } = request;
      const turn = await new LocalClient(server, callerOf(call)).takeTurn({ name, lease }, clock);
      if (!turn) throw new EtcdError("SessionExpired");
      return { header: turn.grantedHeader, key: turn.key };
    },
    async unlock(request, call) {
      if (request.key.length === 0) throw new EtcdError("EmptyKey");
      const { header } = await new LocalClient(server, callerOf(call)).delete(request.key);
      return { header };
    },
  });
}
