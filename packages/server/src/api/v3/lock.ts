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
      const caller = new LocalClient(server, callerOf(call));
      const lease = await caller.session(request.lease);
      const prefix = prefixOf(request.name);
      const key = keyUnder(prefix, lease);
      const { client, response } = await caller.enqueue(createOrGet({ key, value: EMPTY_BYTES, lease, prefix }));
      const createRevision = response.succeeded
        ? (response.header?.revision ?? 0)
        : (rangeOf(response, 0).kvs[0]?.createRevision ?? 0);
      const queue = rangeOf(response, 1);
      const isOwner = queue.count === 1 || queue.kvs[0]?.createRevision === createRevision;
      // A caller that has gone keeps a lock that it held before, but does not get one.
      if (isOwner && !(response.succeeded && client.isAborted)) return { header: response.header, key };
      const queued = { prefix, key, createRevision };
      const header = await client.waitForTurn(queued).catch(async (error: unknown) => {
        await client.withdraw(queued);
        throw error;
      });
      if (!header) throw new EtcdError("SessionExpired");
      return { header, key };
    },
    async unlock(request, call) {
      if (request.key.length === 0) throw new EtcdError("EmptyKey");
      const { header } = await new LocalClient(server, callerOf(call)).delete(request.key);
      return { header };
    },
  });
}
