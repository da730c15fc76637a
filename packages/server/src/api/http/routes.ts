/**
 * HTTP routes other than gRPC: health, metrics, version and variables. The metrics ports serve only health and metrics.
 * Unknown paths get the 404 response of Go's mux. On the client ports, the host whitelist and CORS are handled first.
 */
import type { TLSSocket } from "node:tls";
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import type { EtcdServer } from "../../etcdserver/index.ts";
import { backlog } from "../../lib/scheduling/backlog.ts";
import { hexId } from "../../lib/bytes.ts";
import { splitHostPort } from "../../lib/net/listen-url.ts";
import type { Logger } from "../../lib/log.ts";
import { METRICS_CONTENT_TYPE } from "../../lib/metrics.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import { type HttpHandler, type HttpRequest, type HttpResponse, requestTarget } from "../../rpc/index.ts";
import { type CheckType, checkHealth, healthChecks } from "./health.ts";
import { fileDescriptors, memoryUsage, type ServerMetrics } from "./metrics.ts";
import {
  borrowsCookie,
  hostNamesOf,
  isFromForeignPage,
  isListedOrigin,
  refusePage,
  withoutForeignPages,
} from "./origins.ts";
import { unknownProfile } from "./pprof.ts";
import {
  allowMethod,
  answer,
  httpError,
  notFound,
  type Route,
  redirectToCleanPath,
  sendText,
  TEXT,
} from "./responses.ts";

export interface HttpDeps {
  readonly server: EtcdServer;
  readonly metrics: ServerMetrics;
  readonly logger: Logger;
  readonly cors: readonly string[];
  readonly hostWhitelist: readonly string[];
  readonly advertiseClientUrls: readonly string[];
  /** Handler for `/v3/...`; undefined if the gateway is disabled. */
  readonly gateway?: HttpHandler | undefined;
  readonly argv: readonly string[];
  /** Routes of `/debug/pprof/...` by path; undefined if profiling is disabled. */
  readonly profiles?: ReadonlyMap<string, Route> | undefined;
}

const NO_V2 = "the v2 API is not served; use gRPC, or JSON under /v3";

function versionRoute(server: EtcdServer): Route {
  return (request, response) => {
    if (!allowMethod(request, response, "GET")) return;
    answer(response, 200, { "Content-Type": "application/json" }, JSON.stringify(server.versions.report()));
  };
}

function healthRoute({ server, metrics, logger }: HttpDeps): Route {
  return async (request, response, { query }) => {
    if (!allowMethod(request, response, "GET")) return logger.warn("/health error", { "status-code": 405 });
    const result = await checkHealth({ server, logger }, query);
    const text = JSON.stringify(result);
    if (result.health === "true") {
      metrics.healthSuccess++;
      answer(response, 200, { "Content-Type": TEXT }, text);
    } else {
      metrics.healthFailures++;
      logger.warn("/health error", { output: text, "status-code": 503 });
      httpError(response, 503, text);
    }
  };
}

function checksRoute({ server, metrics, logger }: HttpDeps, type: CheckType, checkName: string | undefined): Route {
  const path = checkName === undefined ? `/${type}` : `/${type}/${checkName}`;
  return async (request, response, { query }) => {
    if (!allowMethod(request, response, "GET")) {
      return logger.warn("Health request error", { path, "status-code": 405 });
    }
    const all = Object.keys(healthChecks[type]);
    const excluded = new Set(checkName === undefined ? query.getAll("exclude").filter((name) => name !== "") : []);
    const missing = [...excluded].filter((name) => !all.includes(name));
    if (missing.length > 0) {
      logger.warn("some health checks cannot be excluded", {
        "missing-health-checks": missing.map((name) => JSON.stringify(name)).join(","),
      });
    }
    const names = checkName === undefined ? all.filter((name) => !excluded.has(name)) : [checkName];
    let reason = "";
    let isHealthy = true;
    for (const name of names) {
      try {
        await healthChecks[type][name]?.(server);
        metrics.healthCheck(type, name, true);
        reason += `[+]${name} ok\n`;
      } catch (error) {
        metrics.healthCheck(type, name, false);
        reason += `[-]${name} failed: ${(error as Error).message}\n`;
        isHealthy = false;
      }
    }
    if (isHealthy) return sendText(response, 200, `${query.has("verbose") ? reason : ""}ok\n`);
    logger.error("Health check error", { path, reason, "status-code": 503 });
    httpError(response, 503, reason);
  };
}

interface Scrape {
  readonly body: Uint8Array;
  gzipped?: Promise<Uint8Array>;
}

function metricsRoute({ server, metrics }: HttpDeps): Route {
  let next: Promise<Scrape> | undefined;
  const render = async (): Promise<Scrape> => {
    await yieldToEventLoop();
    next = undefined;
    return { body: Buffer.from(metrics.render(server)) };
  };
  return async (request, response) => {
    const closed = new AbortController();
    response.once("close", () => closed.abort());
    // All requests of one event loop turn share a scrape, which costs about 7 ms and 150 kB.
    next ??= render();
    const scrape = await next;
    const acceptsGzip = /(?:^|,)\s*gzip\s*(?:[,;]|$)/.test(String(request.headers["accept-encoding"]));
    if (acceptsGzip) scrape.gzipped ??= promisify(gzip)(scrape.body);
    const body = (acceptsGzip && (await scrape.gzipped)) || scrape.body;
    await backlog.next(request.socket, closed.signal);
    if (closed.signal.aborted) return;
    response.writeHead(200, {
      "Content-Type": METRICS_CONTENT_TYPE,
      "Content-Length": String(body.length),
      ...(acceptsGzip ? { "Content-Encoding": "gzip" } : {}),
    });
    response.end(body);
  };
}

const raftStateNames = {
  follower: "StateFollower",
  preCandidate: "StatePreCandidate",
  candidate: "StateCandidate",
  leader: "StateLeader",
} as const;

const progressStateNames = { probe: "StateProbe", replicate: "StateReplicate", snapshot: "StateSnapshot" } as const;

function varsRoute({ server, argv }: HttpDeps): Route {
  return (request, response) => {
    if (!allowMethod(request, response, "GET")) return;
    const status = server.raftStatus();
    const memory = memoryUsage();
    const variables: Readonly<Record<string, unknown>> = {
      cmdline: argv,
      file_descriptor_limit: fileDescriptors()?.limit ?? 0,
      // Only Go's fields that have a counterpart in Node.
      memstats: {
        Alloc: memory.heapUsed,
        Sys: memory.rss,
        HeapAlloc: memory.heapUsed,
        HeapSys: memory.heapTotal,
        External: memory.external,
      },
      "raft.status": {
        id: hexId(status.id),
        term: status.term,
        vote: hexId(status.vote),
        commit: status.commit,
        lead: hexId(status.lead),
        raftState: raftStateNames[status.state],
        applied: server.raftView().appliedIndex,
        progress: Object.fromEntries(
          [...status.progress].map(([id, { match, next, state }]) => [
            hexId(id),
            { match, next, state: progressStateNames[state] },
          ]),
        ),
        leadtransferee: hexId(status.leadTransferee),
      },
    };
    const lines = Object.entries(variables).map(([name, value]) => `${JSON.stringify(name)}: ${JSON.stringify(value)}`);
    answer(response, 200, { "Content-Type": "application/json; charset=utf-8" }, `{\n${lines.join(",\n")}\n}\n`);
  };
}

function monitoringRoutes(deps: HttpDeps): Map<string, Route> {
  const routes = new Map<string, Route>([
    ["/health", healthRoute(deps)],
    ["/metrics", metricsRoute(deps)],
  ]);
  for (const type of ["livez", "readyz"] as const) {
    routes.set(`/${type}`, checksRoute(deps, type, undefined));
    for (const name of Object.keys(healthChecks[type])) routes.set(`/${type}/${name}`, checksRoute(deps, type, name));
  }
  return routes;
}

/** Handler for `--listen-metrics-urls`. */
export function metricsHandler(deps: HttpDeps): HttpHandler {
  const routes = monitoringRoutes(deps);
  return withoutForeignPages((request, response) => {
    const target = requestTarget(request);
    if (redirectToCleanPath(request, response, target)) return;
    const route = routes.get(target.path);
    return route ? route(request, response, target) : notFound(response);
  });
}

function rebindingText(host: string): string {
  return `
etcd received your request, but the Host header was unrecognized.

To fix this, either enable TLS (HTTPS requests are not checked) or allow the host name:
  etcd --host-whitelist ${JSON.stringify(host)}

This guards against "DNS rebinding" (CVE-2018-5702).
`;
}

function hostOf(request: HttpRequest): string {
  const host = request.headers.host ?? "";
  return splitHostPort(host)?.host ?? host;
}

function addCors(response: HttpResponse, origin: string): void {
  response.setHeader("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE");
  response.setHeader("Access-Control-Allow-Origin", origin);
  response.setHeader("Access-Control-Allow-Headers", "accept, content-type, authorization");
}

/** Handler for the requests on client ports that are not gRPC, over HTTP/1 or HTTP/2. */
export function clientHandler(deps: HttpDeps): HttpHandler {
  const { server, logger, gateway } = deps;
  const routes = monitoringRoutes(deps);
  routes.set("/version", versionRoute(server));
  routes.set("/debug/vars", varsRoute(deps));
  for (const [path, route] of deps.profiles ?? []) routes.set(path, route);
  const hosts = new Set(deps.hostWhitelist.filter((host) => host !== ""));
  const isAnyHost = hosts.size === 0 || hosts.has("*");
  const ownHosts = [...hosts, ...hostNamesOf(deps.advertiseClientUrls)];
  const { cors } = deps;
  const isAnyOrigin = cors.length === 0 || cors.includes("*");
  return (request, response) => {
    const isTls = (request.socket as Partial<TLSSocket>).encrypted === true;
    const host = hostOf(request);
    if (!isTls && !isAnyHost && !hosts.has(host)) {
      logger.warn("rejecting HTTP request to prevent DNS rebinding attacks", { host });
      httpError(response, 421, rebindingText(host));
      return;
    }
    const origin = request.headers.origin ?? "";
    const isListed = isListedOrigin(cors, origin);
    if (!isListed && isFromForeignPage(request, ownHosts)) {
      const needsOwnLogin = cors.length === 0 && server.reads.isAuthEnabled && !borrowsCookie(request);
      if (!needsOwnLogin) return refusePage(response, "; to allow this one, add its origin to --cors");
    }
    if (isAnyOrigin) addCors(response, "*");
    else if (isListed) addCors(response, origin);
    if (request.method === "OPTIONS") return answer(response, 200, {}, "");
    const target = requestTarget(request);
    const { path } = target;
    if (redirectToCleanPath(request, response, target)) return;
    const route = routes.get(path);
    if (route) return route(request, response, target);
    if (/^\/v3(?:beta)?\//.test(path) && gateway) return gateway(request, response);
    if (/^\/v2(?:\/|$)/.test(path)) return notFound(response, NO_V2);
    if (!deps.profiles || !unknownProfile(request, response, path)) notFound(response);
  };
}
