/** HTTP paths of the proxy: health and metrics of the cluster and of the proxy itself, and profiles. */
import { pipeline } from "node:stream/promises";
import type { Client, Keyspace, TlsOptions } from "@etcd-ts/client";
import { codeOf } from "@etcd-ts/client/internal";
import { httpGet, parseEndpoint } from "@etcd-ts/client/net";
import { Code } from "@etcd-ts/client/wire";
import type { ServerMetrics } from "../../api/http/metrics.ts";
import { withoutForeignPages } from "../../api/http/origins.ts";
import { unknownProfile } from "../../api/http/pprof.ts";
import { allowMethod, answer, httpError, notFound, type Route, TEXT } from "../../api/http/responses.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/log.ts";
import { METRICS_CONTENT_TYPE } from "../../lib/metrics.ts";
import { type HttpHandler, type HttpResponse, requestTarget } from "../../rpc/index.ts";

const READ_TIMEOUT_MS = 1000;
const WATCH_TIMEOUT_MS = 3000;
const METRICS_TIMEOUT_MS = 10_000;

export interface ProxyHttpDeps {
  readonly keys: Keyspace;
  /** Client of the proxy itself; undefined without an advertised address. */
  readonly self: Client | undefined;
  /** Endpoint whose metrics are served under `/metrics`. */
  readonly endpoint: () => string;
  readonly tls: TlsOptions | undefined;
  readonly metrics: ServerMetrics;
  readonly profiles: ReadonlyMap<string, Route> | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Returns why the keys cannot be read, or undefined if they can. */
async function readProblem(keys: Keyspace): Promise<string | undefined> {
  try {
    await keys.kv.get("a", { timeoutMs: READ_TIMEOUT_MS });
    return undefined;
  } catch (error) {
    return codeOf(error) === Code.PermissionDenied ? undefined : `GET ERROR:${(error as Error).message}`;
  }
}

/** Returns why the proxy does not serve reads or watches, or undefined if it does. */
async function proxyProblem(self: Client | undefined, clock: Clock): Promise<string | undefined> {
  if (!self) return "no connection to proxy";
  const problem = await readProblem(self);
  if (problem !== undefined) return problem;
  const watcher = self.kv.watch({ key: Buffer.from("a") }, { createdNotify: true });
  const timer = clock.after(WATCH_TIMEOUT_MS, () => watcher.close(), { unref: true });
  try {
    for await (const _created of watcher) return undefined;
    return "WATCH TIMEOUT";
  } finally {
    timer.cancel();
  }
}

function healthRoute(path: string, check: () => Promise<string | undefined>, logger: Logger): Route {
  return async (request, response) => {
    if (!allowMethod(request, response, "GET")) return;
    const reason = await check();
    const text = JSON.stringify({ health: String(reason === undefined), reason: reason ?? "" });
    if (reason === undefined) {
      answer(response, 200, { "Content-Type": TEXT }, text);
      return;
    }
    logger.warn(`${path} error`, { output: text, "status-code": 503 });
    httpError(response, 503, text);
  };
}

/** Forwards the metrics of a member. */
async function forwardMetrics(endpoint: string, tls: TlsOptions | undefined, response: HttpResponse): Promise<void> {
  const gone = new AbortController();
  response.on("close", () => gone.abort());
  try {
    const options = { tls, timeoutMs: METRICS_TIMEOUT_MS, signal: gone.signal };
    const incoming = await httpGet(parseEndpoint(endpoint, tls !== undefined), "/metrics", options);
    response.writeHead(200, { "Content-Type": "text/plain; version=0.0.4" });
    await pipeline(incoming, response);
  } catch {
    if (response.headersSent) response.destroy();
    else httpError(response, 500, "Internal server error");
  }
}

export function proxyHandler(deps: ProxyHttpDeps): HttpHandler {
  const { keys, self, endpoint, tls, metrics, profiles, clock, logger } = deps;
  const routes = new Map<string, Route>([
    ["/metrics", (_request, response) => forwardMetrics(endpoint(), tls, response)],
    ["/health", healthRoute("/health", () => readProblem(keys), logger)],
    ["/proxy/health", healthRoute("/proxy/health", () => proxyProblem(self, clock), logger)],
    [
      "/proxy/metrics",
      (_request, response) =>
        answer(response, 200, { "Content-Type": METRICS_CONTENT_TYPE }, metrics.render(undefined)),
    ],
    ...(profiles ?? []),
  ]);
  return withoutForeignPages((request, response) => {
    const target = requestTarget(request);
    const route = routes.get(target.path);
    if (route) return route(request, response, target);
    if (!profiles || !unknownProfile(request, response, target.path)) notFound(response);
  });
}
