/** KV service: validates requests, then forwards them to the server. */
import { EtcdError, KV } from "@etcd-ts/client/wire";
import {
  checkDeleteRangeRequest,
  checkPutRequest,
  checkRangeRequest,
  checkTxnRequest,
  isTxnReadOnly,
} from "../../mvcc/index.ts";
import { type ServiceRegistration, serve } from "../../rpc/index.ts";
import { messageOf } from "./answers.ts";
import { type ApiDeps, callerOf } from "./context.ts";
import { streamRange } from "./range-stream.ts";

export function kvService({ server, config }: ApiDeps): ServiceRegistration {
  return serve(KV, {
    range(request, call) {
      checkRangeRequest(request);
      if (!request.serializable && server.raftView().isLearner) throw new EtcdError("NotSupportedForLearner");
      const ctx = callerOf(call);
      const answer = server.reads.range(request, ctx);
      if (answer instanceof Promise) return answer.then((later) => messageOf(server, later, ctx));
      return messageOf(server, answer, ctx);
    },
    put(request, call) {
      checkPutRequest(request);
      return server.keys.put(request, callerOf(call));
    },
    deleteRange(request, call) {
      checkDeleteRangeRequest(request);
      const ctx = callerOf(call);
      return server.keys.deleteRange(request, ctx, (answer) => messageOf(server, answer, ctx, { hasWritten: true }));
    },
    txn(request, call) {
      checkTxnRequest(request, config.maxTxnOps);
      const ctx = callerOf(call);
      return server.keys.txn(request, ctx, (answer) =>
        messageOf(server, answer, ctx, { hasWritten: !isTxnReadOnly(request) }),
      );
    },
    compact(request, call) {
      return server.keys.compact(request, callerOf(call));
    },
    async rangeStream(requests, out, call) {
      for await (const request of requests) await streamRange(server, request, out, callerOf(call));
    },
  });
}
