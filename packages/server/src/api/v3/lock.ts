/** v3lock service: a distributed mutex, for clients that do not implement their own. */
import { EtcdError, Lock } from "@etcd-ts/client/wire";
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { type ServiceRegistration, serve } from "../../rpc/index.ts";
import { type ApiDeps, callerOf } from "./context.ts";
import { chargeWaitingCall, createOrGet, keyUnder, LocalClient, prefixOf, rangeOf } from "./local-client.ts";

export function lockService({ server }: ApiDeps): ServiceRegistration {
  return serve(Lock, {
    async lock(request, call) {
      chargeWaitingCall(call, request.name.length);
      const client = new LocalClient(server, callerOf(call));
      const lease = await client.session(request.lease);
      const prefix = prefixOf(request.name);
      const key = keyUnder(prefix, lease);
      const acquired = await client.txn(createOrGet({ key, value: EMPTY_BYTES, lease, prefix }));
      const ownRevision = acquired.succeeded
        ? (acquired.header?.revision ?? 0)
        : (rangeOf(acquired, 0)[0]?.createRevision ?? 0);
      const [owner] = rangeOf(acquired, 1);
      if (!owner || owner.createRevision === ownRevision) return { header: acquired.header, key };
      try {
        await client.waitDeletes(prefix, ownRevision - 1);
        const current = await client.get(key);
        if (current.kvs.length === 0) throw new EtcdError("SessionExpired");
        return { header: current.header, key };
      } catch (error) {
        // A cancelled waiter must not block those behind it.
        if (!(error instanceof EtcdError && error.kind === "SessionExpired")) {
          await client
            .detached()
            .delete(key)
            .catch(() => {});
        }
        throw error;
      }
    },
    async unlock(request, call) {
      if (request.key.length === 0) throw new EtcdError("EmptyKey");
      const { header } = await new LocalClient(server, callerOf(call)).delete(request.key);
      return { header };
    },
  });
}
