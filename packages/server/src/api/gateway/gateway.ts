/**
 * JSON gateway: serves every method of the API as a POST request with a JSON message, streams as one JSON object per
 * line, and both over WebSockets as well. Responses match grpc-gateway v1, but the gateway does not dial the member's
 * own port: it calls the same handlers directly, with the same checks.
 */
import { ServerResponse } from "node:http";
import { Slots } from "../../lib/wait.ts";
import {
  canceledError,
  endingStatus,
  HTTP_BODY_TIMEOUT_MS,
  type HttpHandler,
  type HttpRequest,
  type HttpResponse,
  requestTarget,
  reserveConnection,
  stoppedError,
  whenInputEnds,
} from "../../rpc/index.ts";
import { httpError } from "../http/responses.ts";
import { GatewayCall } from "./call.ts";
import { type Carrier, HttpCarrier } from "./carrier.ts";
import { bodyBytesMax, type GatewayOptions, type Route } from "./options.ts";
import { runStream, runUnary } from "./run.ts";
import { isWebSocketRequest, WebSocketAcceptor, WebSocketCarrier, webSocketToken } from "./websocket.ts";

/** Every call ends with it, and a new error would record a stack each time. */
const CANCELED = canceledError();

export interface Gateway {
  readonly handler: HttpHandler;
  /** Like `RpcServer.stop`, but does not abort the calls that remain after `graceMs`. */
  stop(graceMs: number): Promise<void>;
}

export function createGateway(options: GatewayOptions): Gateway {
  const routes = new Map<string, Route>();
  for (const { service, handlers } of options.services) {
    for (const [name, method] of Object.entries(service.methods)) {
      for (const path of (method as { readonly routes?: readonly string[] }).routes ?? []) {
        routes.set(path, { method: method as Route["method"], handler: handlers[name] });
      }
    }
  }
  const webSockets = new WebSocketAcceptor(bodyBytesMax(options));

  const slots = new Slots(options.concurrentStreamsMax);
  const calls = new Set<GatewayCall>();
  let allEnded: PromiseWithResolvers<void> | undefined;

  async function serve(route: Route, call: GatewayCall, carrier: Carrier): Promise<void> {
    calls.add(call);
    try {
      if (allEnded) return await carrier.refuse(stoppedError());
      await slots.run(call.signal, () =>
        (route.method.kind === "unary" ? runUnary : runStream)({ ...route, options, call, carrier }),
      );
    } catch (error) {
      // An aborted call needs no response: the client has disconnected, or the call was ended early.
      if (!call.signal.aborted) throw error;
      carrier.abort();
    } finally {
      calls.delete(call);
      call.request.handlerEnded();
      call.end(CANCELED);
      if (calls.size === 0) allEnded?.resolve();
    }
  }

  const isShort = (call: GatewayCall) => call.kind === "unary" && !options.waitingMethods?.has(call.path);

  const handler = (request: HttpRequest, response: HttpResponse): Promise<void> | void => {
    const { path } = requestTarget(request);
    const route = routes.get(path.replace(/^\/v3beta\//, "/v3/"));
    if (!route) return httpError(response, 404, "Not Found");
    if (isWebSocketRequest(request)) {
      const call = new GatewayCall(route.method, request, webSocketToken(request));
      webSockets.accept(request, response, (socket) => {
        const carrier = new WebSocketCarrier(socket, (reason) => call.end(reason));
        serve(route, call, carrier).catch((error: unknown) => {
          endingStatus(error, call.path, options);
          socket.terminate();
        });
      });
      return;
    }
    if (request.method !== "POST") return httpError(response, 405, "Method Not Allowed");
    const call = new GatewayCall(route.method, request, undefined);
    const onSlowBody = () => {
      if (call.kind === "unary" && !call.hasRequest) request.destroy(new Error("i/o timeout"));
    };
    const timer = options.clock.after(HTTP_BODY_TIMEOUT_MS, onSlowBody, { unref: true });
    response.once("close", () => {
      timer.cancel();
      call.end(CANCELED);
    });
    if (response instanceof ServerResponse) {
      if (!isShort(call)) reserveConnection(request.socket, response);
      // As in etcd, EOF from the client ends the call. A unary response that is already being sent is completed.
      whenInputEnds(request.socket, response, () => {
        if (call.kind !== "unary" || !response.headersSent) call.end(CANCELED);
      });
    }
    return serve(route, call, new HttpCarrier(request, response, call.signal));
  };

  return {
    handler,
    async stop(graceMs) {
      if (calls.size === 0) return;
      allEnded = Promise.withResolvers<void>();
      const timer = options.clock.after(graceMs, () => allEnded?.resolve());
      for (const call of [...calls]) {
        if (!isShort(call) || !call.hasRequest) call.end(stoppedError());
      }
      await allEnded.promise;
      timer.cancel();
    },
  };
}
