import { existsSync } from "node:fs";
import { createServer, type IncomingHttpHeaders, request, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { createGunzip } from "node:zlib";
import { AlarmType } from "@etcd-ts/client/wire";
import { afterEach, describe, expect, it, vi } from "vitest";
import type { EtcdServer } from "../../etcdserver/index.ts";
import { systemClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { OnePortListener } from "../../rpc/index.ts";
import { ServerMetrics } from "./metrics.ts";
import { clientHandler, type HttpDeps, metricsHandler } from "./routes.ts";

interface State {
  isLeaderless?: boolean;
  isLearner?: boolean;
  alarms?: number[];
  readError?: string;
  damage?: string;
  freeBytes?: number;
  isAuthEnabled?: boolean;
}

function fakeServer(state: State): EtcdServer {
  const { isLeaderless = false, isLearner = false, alarms = [], readError, damage, freeBytes = 1 } = state;
  return {
    member: { id: 0x8e9en, clusterId: 1n, name: "default" },
    header: () => ({ clusterId: 1n, memberId: 2n, revision: 1, raftTerm: 2 }),
    raftView: () => ({
      leaderId: isLeaderless ? 0n : 2n,
      term: 2,
      committedIndex: 8,
      appliedIndex: 8,
      isLearner,
      isLeader: true,
    }),
    raftStatus: () => ({
      id: 0x8e9en,
      term: 2,
      vote: 0x8e9en,
      commit: 8,
      lead: 2n,
      state: "leader",
      progress: new Map([[0x8e9en, { match: 8, next: 9, state: "replicate" }]]),
      leadTransferee: 0n,
    }),
    clusterVersion: () => "3.5.0",
    versions: { report: () => ({ etcdserver: "3.5.36", etcdcluster: "3.5.0" }) },
    authRevision: () => 1,
    damage: { text: damage },
    disks: { database: { freeBytes, reserveBytes: 1 }, wal: { freeBytes: 1, reserveBytes: 0 } },
    alarms: () => alarms.map((alarm) => ({ memberId: 1n, alarm })),
    reads: {
      isAuthEnabled: state.isAuthEnabled,
      linearizable: async () => {
        if (readError) throw new Error(readError);
      },
    },
  } as unknown as EtcdServer;
}

const open: Server[] = [];
afterEach(() => {
  for (const server of open.splice(0)) server.close();
});

interface Answer {
  readonly status: number;
  readonly body: string;
  readonly headers: IncomingHttpHeaders;
}

async function ask(
  path: string,
  {
    state = {},
    method = "GET",
    headers = {},
    deps = {},
    isMetrics = false,
  }: {
    state?: State;
    method?: string;
    headers?: Record<string, string>;
    deps?: Partial<HttpDeps>;
    isMetrics?: boolean;
  } = {},
): Promise<Answer> {
  const full: HttpDeps = {
    server: fakeServer(state),
    metrics: new ServerMetrics(() => 0, false),
    logger: silentLogger,
    cors: ["*"],
    hostWhitelist: ["*"],
    advertiseClientUrls: ["http://etcd:2379"],
    argv: ["etcd"],
    ...deps,
  };
  const server = createServer(isMetrics ? metricsHandler(full) : clientHandler(full));
  open.push(server);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  return new Promise((resolve, reject) => {
    const call = request({ port, host: "127.0.0.1", path, method, headers }, (response) => {
      const isPacked = response.headers["content-encoding"] === "gzip";
      text(isPacked ? response.pipe(createGunzip()) : response).then(
        (body) => resolve({ status: response.statusCode ?? 0, body, headers: response.headers }),
        reject,
      );
    });
    call.on("error", reject);
    call.end();
  });
}

const brief = ({ status, body }: Answer) => [status, body];

describe("/health", () => {
  it.each<[string, State, number, string]>([
    ["/health", {}, 200, '{"health":"true","reason":""}'],
    ["/health", { alarms: [AlarmType.NoSpace] }, 503, '{"health":"false","reason":"ALARM NOSPACE"}\n'],
    ["/health?exclude=NOSPACE&exclude=x", { alarms: [AlarmType.NoSpace] }, 200, '{"health":"true","reason":""}'],
    ["/health", { isLeaderless: true }, 503, '{"health":"false","reason":"RAFT NO LEADER"}\n'],
    ["/health?serializable=true", { isLeaderless: true, readError: "no" }, 200, '{"health":"true","reason":""}'],
    [
      "/health",
      { readError: "etcdserver: request timed out" },
      503,
      '{"health":"false","reason":"RANGE ERROR:etcdserver: request timed out"}\n',
    ],
    ["/health", { damage: "a row is damaged" }, 503, '{"health":"false","reason":"a row is damaged"}\n'],
    ["/health", { freeBytes: 0 }, 503, '{"health":"false","reason":"NOSPACE: the disk is too full for writes"}\n'],
    ["/health?exclude=NOSPACE", { freeBytes: 0 }, 200, '{"health":"true","reason":""}'],
    // The liveness probe and the startup probe of older kubeadm.
    ["/health?serializable=true", { freeBytes: 0 }, 200, '{"health":"true","reason":""}'],
    ["/health?serializable=false", { freeBytes: 0 }, 200, '{"health":"true","reason":""}'],
  ])("%s %j", async (path, state, status, body) => {
    expect(brief(await ask(path, { state }))).toEqual([status, body]);
  });

  it("accepts only GET", async () => {
    const answer = await ask("/health", { method: "HEAD" });
    expect([answer.status, answer.headers.allow]).toEqual([405, "GET"]);
  });
});

describe("/livez and /readyz", () => {
  it.each<[string, State, number, string]>([
    ["/livez", {}, 200, "ok\n"],
    ["/livez?verbose", {}, 200, "[+]serializable_read ok\nok\n"],
    ["/livez", { readError: "x" }, 200, "ok\n"],
    ["/readyz/linearizable_read", { readError: "x" }, 503, "[-]linearizable_read failed: x\n\n"],
    ["/readyz?exclude=linearizable_read&exclude=nope", { readError: "x" }, 200, "ok\n"],
    ["/readyz", { alarms: [AlarmType.NoSpace] }, 200, "ok\n"],
    [
      "/readyz/data_corruption",
      { alarms: [AlarmType.Corrupt] },
      503,
      "[-]data_corruption failed: alarm activated: CORRUPT\n\n",
    ],
    ["/readyz/nope", {}, 404, "404 page not found\n"],
  ])("%s %j", async (path, state, status, body) => {
    expect(brief(await ask(path, { state }))).toEqual([status, body]);
  });
});

describe("other HTTP paths", () => {
  it("/version reports the etcd release that this server is compatible with", async () => {
    const answer = await ask("/version");
    expect(answer.body).toBe('{"etcdserver":"3.5.36","etcdcluster":"3.5.0"}');
    expect(answer.headers["content-type"]).toBe("application/json");
  });

  it.each(["/", "/config", "/members", "/v2beta"])("%s returns 404", async (path) => {
    expect(brief(await ask(path))).toEqual([404, "404 page not found\n"]);
  });

  it.each(["/v2", "/v2/keys/a?recursive=true"])("%s returns 404 with an explanation", async (path) => {
    const why = "the v2 API is not served; use gRPC, or JSON under /v3";
    expect(brief(await ask(path))).toEqual([404, `404 page not found: ${why}\n`]);
  });

  it.each([
    ["//", "/"],
    ["/a/..//health?x=1", "/health?x=1"],
  ])("%s is redirected to its clean form, as by Go's mux", async (path, location) => {
    const answer = await ask(path);
    expect([answer.status, answer.headers.location]).toEqual([301, location]);
  });

  it.each(["http://x:99999/version", "/versio%6e"])("%s returns the version", async (path) => {
    expect((await ask(path)).status).toBe(200);
  });

  it("OPTIONS requests are answered on any path, with CORS headers", async () => {
    const answer = await ask("/anything", { method: "OPTIONS" });
    expect(brief(answer)).toEqual([200, ""]);
    expect(answer.headers["access-control-allow-origin"]).toBe("*");
    expect(answer.headers["access-control-allow-headers"]).toBe("accept, content-type, authorization");
  });

  it("only allowed origins get a CORS header", async () => {
    const deps = { cors: ["http://a.example:80"] };
    const allowed = await ask("/version", { deps, headers: { origin: "http://a.example:80" } });
    const other = await ask("/version", { deps, headers: { origin: "http://b.example" } });
    expect(allowed.headers["access-control-allow-origin"]).toBe("http://a.example:80");
    expect([other.status, other.headers["access-control-allow-origin"]]).toEqual([403, undefined]);
  });

  it.each<[Record<string, string>, Partial<HttpDeps>, number]>([
    [{}, {}, 200],
    [{ origin: "http://localhost:3000" }, {}, 200],
    [{ origin: "https://[::1]" }, {}, 200],
    [{ origin: "http://10.0.0.1:2379", host: "10.0.0.1:2379" }, {}, 200],
    [{ origin: "http://a.example:2379", host: "a.example:2379" }, { hostWhitelist: ["a.example"] }, 200],
    [{ origin: "https://a.example" }, { cors: ["https://a.example:443"] }, 200],
    [{ origin: "ws://any.example:2379", host: "any.example:2379" }, {}, 200],
    [{ origin: "http://etcd:2379", host: "etcd:2379" }, {}, 200],
    [{ origin: "http://etcd:8080", host: "etcd:2379" }, {}, 403],
    [{ origin: "http://etcd:2379", host: "rebound.example:2379" }, {}, 403],
    [{ origin: "http://rebound:2379", host: "rebound:2379" }, {}, 403],
    [{ origin: "null" }, { cors: ["*"] }, 200],
    [{ origin: "null" }, {}, 403],
    [{ origin: "http://a.example" }, {}, 403],
    [{ origin: "http://127.0.0.1.a.example" }, {}, 403],
    [{ origin: "http://10.0.0.2:2379", host: "10.0.0.1:2379" }, {}, 403],
    [{ origin: "http://rebound.example:2379", host: "rebound.example:2379" }, {}, 403],
  ])("without auth, a gateway request with %j and %j gets %i", async (headers, more, status) => {
    const deps: Partial<HttpDeps> = { cors: [], gateway: (_request, response) => void response.end(), ...more };
    expect((await ask("/v3/kv/range", { method: "POST", headers, deps })).status).toBe(status);
  });

  it("with auth, a foreign page may call, but not with the user's cookie, against --cors or on a metrics port", async () => {
    const headers = { origin: "http://a.example" };
    const call = { state: { isAuthEnabled: true }, headers, deps: { cors: [] } };
    const answers = [
      await ask("/version", call),
      await ask("/version", { ...call, headers: { ...headers, cookie: "token=t" } }),
      await ask("/version", { ...call, deps: { cors: ["http://b.example:80"] } }),
      await ask("/health", { ...call, isMetrics: true }),
    ];
    expect(answers.map(({ status }) => status)).toEqual([200, 403, 403, 403]);
  });

  it("hosts that are not on the whitelist are refused, also for /health", async () => {
    const deps = { hostWhitelist: ["good.example"] };
    const answer = await ask("/health", { deps, headers: { host: "bad.example:2379" } });
    expect(answer.status).toBe(421);
    expect(answer.body).toMatch(/^\netcd received your request, but the Host header was unrecognized\./);
    expect((await ask("/health", { deps, headers: { host: "good.example" } })).status).toBe(200);
  });

  it("/debug/vars returns variables as JSON", async () => {
    const answer = await ask("/debug/vars");
    const variables = JSON.parse(answer.body);
    expect(variables["raft.status"]).toMatchObject({ id: "8e9e", lead: "2", raftState: "StateLeader", applied: 8 });
    expect(variables.cmdline).toEqual(["etcd"]);
  });
});

describe("/metrics", () => {
  it.each([
    ["deflate, gzip;q=1.0", "gzip"],
    ["identity", undefined],
  ])("a client that accepts %s gets the encoding %s", async (accepted, encoding) => {
    const { headers, body } = await ask("/metrics", { headers: { "accept-encoding": accepted } });
    expect(headers["content-encoding"]).toBe(encoding);
    expect(body).toContain("etcd_server_has_leader 1\n");
  });
});

describe("metrics listeners", () => {
  it("metrics listeners serve metrics and health, and nothing else", async () => {
    expect((await ask("/health", { isMetrics: true })).status).toBe(200);
    expect((await ask("/version", { isMetrics: true })).status).toBe(404);
    const { body, headers } = await ask("/metrics", { isMetrics: true });
    expect(headers["content-type"]).toMatch(/^text\/plain/);
    expect(body).toContain("etcd_server_has_leader 1\n");
    expect(body).toContain('etcd_server_id{server_id="8e9e"} 1\n');
    expect(body).toContain('etcd_cluster_version{cluster_version="3.5"} 1\n');
    expect(/^process_open_fds \d+$/m.test(body)).toBe(existsSync("/proc/self/fd"));
  });

  it("/metrics and /debug/vars answer on Linux without /proc, where Node cannot tell the resident size", async () => {
    using _ = vi.spyOn(process, "memoryUsage").mockImplementation(() => {
      throw new Error("ENOENT: no such file or directory, uv_resident_set_memory");
    });
    expect((await ask("/metrics")).body).toMatch(/^process_resident_memory_bytes [1-9]/m);
    expect((await ask("/debug/vars")).status).toBe(200);
  });
});

it("every route responds when the server behind it throws", async () => {
  const broken = new Proxy(fakeServer({}), {
    get: () => () => {
      throw new Error("odd");
    },
  });
  const deps: HttpDeps = {
    server: broken,
    metrics: new ServerMetrics(() => 0, false),
    logger: silentLogger,
    cors: [],
    hostWhitelist: [],
    advertiseClientUrls: [],
    argv: [],
    gateway: () => Promise.reject(new Error("odd")),
    profiles: new Map([["/debug/pprof/heap", () => Promise.reject(new Error("odd"))]]),
  };
  const paths = ["/health", "/metrics", "/livez", "/readyz", "/readyz/non_learner"];
  const clientPaths = ["/version", "/debug/vars", "/debug/pprof/heap", "/v3/kv/range"];
  for (const [handler, served] of [
    [metricsHandler(deps), paths],
    [clientHandler(deps), [...paths, ...clientPaths]],
  ] as const) {
    const listener = await OnePortListener.bind({
      url: "http://127.0.0.1:0",
      clock: systemClock,
      logger: silentLogger,
    });
    try {
      await listener.serve({ http: handler });
      for (const path of served) {
        const { status } = await fetch(`http://127.0.0.1:${listener.port}${path}`);
        expect([path, status >= 500]).toEqual([path, true]);
      }
    } finally {
      listener.destroy();
    }
  }
});
