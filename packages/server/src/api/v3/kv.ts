/** KV service: validates requests, then forwards them to the server. */
import { KV } from "@etcd-ts/client/wire";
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
import { learnerRefusal } from "./guard.ts";
import { streamRange } from "./range-stream.ts";

/** Runs a read and records its duration. Proposals record theirs when they are applied. */
function timed<T>({ clock, server }: ApiDeps, type: string, read: () => T): T {
  const startMs = clock.monotonicMs();
  const end = (isOk: boolean): void => server.observer?.requestEnded?.(type, isOk, clock.monotonicMs() - startMs);
  try {
    const answer = read();
    if (answer instanceof Promise) answer.then(end.bind(undefined, true), end.bind(undefined, false));
    else end(true);
    return answer;
  } catch (error) {
    end(false);
    throw error;
  }
}

export function kvService(deps: ApiDeps): ServiceRegistration {
  const { server, config } = deps;
  return serve(KV, {
    range(request, call) {
      checkRangeRequest(request);
      if (!request.serializable && server.raftView().isLearner) throw learnerRefusal(server);
      const ctx = callerOf(call);
      const answer = server.observer?.isTiming?.()
        ? timed(deps, "Range", () => server.reads.range(request, ctx))
        : server.reads.range(request, ctx);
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
      const run = () =>
        server.keys.txn(request, ctx, (answer) =>
          messageOf(server, answer, ctx, { hasWritten: !isTxnReadOnly(request) }),
        );
      return server.observer?.isTiming?.() && isTxnReadOnly(request) ? timed(deps, "ReadonlyTxn", run) : run();
    },
    compact(request, call) {
      return server.keys.compact(request, callerOf(call));
    },
    async rangeStream(requests, out, call) {
      for await (const request of requests) await streamRange(server, request, out, callerOf(call));
    },
  });
}
