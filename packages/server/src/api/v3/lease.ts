/**
 * Lease service. A keep-alive stream answers the messages in order and ends without error when the client half-closes
 * it.
 */
import { Lease, LeaseLeasesResponse, LeaseTimeToLiveResponse } from "@etcd-ts/client/wire";
import { type ServiceRegistration, serve } from "../../rpc/index.ts";
import { encodeList } from "./answers.ts";
import { type ApiDeps, callerOf } from "./context.ts";

export function leaseService({ server }: ApiDeps): ServiceRegistration {
  return serve(Lease, {
    leaseGrant: (request, call) => server.leases.grant(request, callerOf(call)),
    leaseRevoke: (request, call) => server.leases.revoke(request, callerOf(call)),
    async leaseTimeToLive(request, call) {
      const caller = callerOf(call);
      const { keys, ...head } = await server.leases.timeToLive(request, caller);
      return encodeList(server, caller, {
        head: LeaseTimeToLiveResponse.encode(head),
        items: keys,
        bytesOf: (key) => key.length,
        encode: (items) => LeaseTimeToLiveResponse.encode({ keys: items }),
      });
    },
    async leaseLeases(_request, call) {
      const caller = callerOf(call);
      const { leases, ...head } = await server.leases.list(caller);
      return encodeList(server, caller, {
        head: LeaseLeasesResponse.encode(head),
        items: leases,
        bytesOf: () => 0,
        encode: (items) => LeaseLeasesResponse.encode({ leases: items }),
      });
    },
    async leaseKeepAlive(requests, out, call) {
      const caller = callerOf(call);
      for await (const request of requests) {
        const answer = server.leases.keepAlive(request.id, caller);
        if (!out.write(answer instanceof Promise ? await answer : answer)) await out.drained();
      }
    },
  });
}
