/**
 * `/debug/pprof`: profiles of the process under Go's paths. CPU and heap profiles come from V8 through node:inspector and
 * are written in pprof's format, so that the usual tools for Go servers can read them.
 *
 * | path | content |
 * |---|---|
 * | `profile?seconds=N` | CPU time of the main thread for N seconds (default 30), sampled every millisecond |
 * | `heap` | live objects in V8's heap by allocation site, sampled since the server started; excludes buffers |
 * | `goroutine` | resources that keep the event loop alive, by kind: Node has no goroutines |
 * | `trace?seconds=N` | trace events of Node and V8 as JSON, for chrome://tracing or Perfetto |
 * | `cmdline`, `symbol` | as in Go |
 *
 * Nothing is loaded or sampled unless these paths are enabled.
 */
import { ServerResponse } from "node:http";
import type { HeapProfiler, Profiler, Runtime } from "node:inspector";
import type { Session } from "node:inspector/promises";
import type { Clock } from "../../lib/clock.ts";
import { type HttpRequest, type HttpResponse, reserveConnection, whenInputEnds } from "../../rpc/index.ts";
import { encodeProfile, type ProfileContent, type ProfileFunction, type ProfileSample } from "./profile-format.ts";
import { answer, httpError, type Route, redirect, sendText } from "./responses.ts";

const PREFIX = "/debug/pprof/";
/** Average number of allocated bytes between two samples, as in Go. */
const HEAP_SAMPLE_BYTES = 512 * 1024;
const CPU_SAMPLE_MICROSECONDS = 1_000;
const PROFILE_SECONDS = 30;
const TRACE_SECONDS = 1;
/** Longest duration of a profile, which is held in memory until it ends. */
const SECONDS_MAX = 600;
/**
 * Trace events are held in memory as well; a trace ends early at this size. Node delivers events in batches of about
 * 65,000.
 */
const TRACE_BYTES_MAX = 64 * 1024 * 1024;

function functionOf({ functionName, url, lineNumber }: Runtime.CallFrame): ProfileFunction {
  return {
    name: functionName === "" ? "(anonymous)" : functionName,
    file: url.replace(/^file:\/\//, ""),
    line: lineNumber + 1,
  };
}

/** V8's pseudo-frames, which carry no information and are left out of profiles. */
const HIDDEN = new Set(["(root)", "(idle)"]);

/** Converts a CPU profile to samples, with equal stacks added up and idle time omitted. */
export function cpuSamples(profile: Profiler.Profile): ProfileSample[] {
  const parents = new Map<number, Profiler.ProfileNode>();
  const nodes = new Map<number, Profiler.ProfileNode>();
  for (const node of profile.nodes) {
    nodes.set(node.id, node);
    for (const child of node.children ?? []) parents.set(child, node);
  }
  const sums = new Map<number, { count: number; nanoseconds: number }>();
  profile.samples?.forEach((id, i) => {
    const sum = sums.get(id) ?? { count: 0, nanoseconds: 0 };
    sum.count++;
    // A sample covers the time until the next one.
    sum.nanoseconds += (profile.timeDeltas?.[i + 1] ?? CPU_SAMPLE_MICROSECONDS) * 1000;
    sums.set(id, sum);
  });
  const samples: ProfileSample[] = [];
  for (const [id, { count, nanoseconds }] of sums) {
    const stack: ProfileFunction[] = [];
    const leaf = nodes.get(id);
    if (!leaf || HIDDEN.has(leaf.callFrame.functionName)) continue;
    for (let node: Profiler.ProfileNode | undefined = leaf; node; node = parents.get(node.id)) {
      if (!HIDDEN.has(node.callFrame.functionName)) stack.push(functionOf(node.callFrame));
    }
    samples.push({ stack, values: [count, nanoseconds] });
  }
  return samples;
}

/** Returns live heap bytes per allocation stack. */
export function heapSamples(profile: HeapProfiler.SamplingHeapProfile): ProfileSample[] {
  const samples: ProfileSample[] = [];
  const visit = (node: HeapProfiler.SamplingHeapProfileNode, above: readonly ProfileFunction[]) => {
    const stack = HIDDEN.has(node.callFrame.functionName) ? above : [functionOf(node.callFrame), ...above];
    if (node.selfSize > 0) samples.push({ stack, values: [node.selfSize] });
    for (const child of node.children) visit(child, stack);
  };
  visit(profile.head, []);
  return samples;
}

/** Returns the kinds of resources that keep the event loop alive, with their counts. */
function activeResources(): { readonly kind: string; readonly count: number }[] {
  const counts = new Map<string, number>();
  for (const kind of process.getActiveResourcesInfo()) counts.set(kind, (counts.get(kind) ?? 0) + 1);
  return [...counts].map(([kind, count]) => ({ kind, count })).sort((a, b) => b.count - a.count);
}

/**
 * Waits for `seconds`. Returns early if the client disconnects, since nobody would read the result, or if the caller
 * aborts `end`.
 */
async function waitUntilDone(
  clock: Clock,
  seconds: number,
  response: HttpResponse,
  end: AbortController = new AbortController(),
): Promise<void> {
  const onClose = () => end.abort();
  response.once("close", onClose);
  if (response instanceof ServerResponse) {
    const { socket } = response.req.resume();
    reserveConnection(socket, response);
    whenInputEnds(socket, response, onClose);
  }
  await clock.sleep(seconds * 1000, end.signal).catch(() => {});
  response.off("close", onClose);
}

function secondsOf(query: URLSearchParams, fallback: number): number {
  const seconds = Number(query.get("seconds"));
  return Number.isFinite(seconds) && seconds > 0 ? Math.min(seconds, SECONDS_MAX) : fallback;
}

function sendAttachment(response: HttpResponse, name: string, type: string, body: Buffer): void {
  const disposition = `attachment; filename="${name}"`;
  const headers = { "Content-Type": type, "Content-Disposition": disposition, "X-Content-Type-Options": "nosniff" };
  answer(response, 200, headers, body);
}

function sendProfile(response: HttpResponse, name: string, content: ProfileContent): void {
  sendAttachment(response, name, "application/octet-stream", encodeProfile(content));
}

/** Sends an error as Go does: the header tells pprof tools that the body is the error text. */
function refuse(response: HttpResponse, status: number, text: string): void {
  response.setHeader("X-Go-Pprof", "1");
  httpError(response, status, text);
}

export interface PprofDeps {
  readonly clock: Clock;
  /** Bytes of events after which a trace ends early. */
  readonly traceBytesMax?: number;
  readonly argv: readonly string[];
}

async function openSession(): Promise<Session> {
  const inspector = await import("node:inspector/promises");
  const session = new inspector.Session();
  session.connect();
  await session.post("HeapProfiler.enable");
  await session.post("HeapProfiler.startSampling", { samplingInterval: HEAP_SAMPLE_BYTES });
  return session;
}

/** Returns the routes below {@link PREFIX} and starts heap sampling. */
export function pprofRoutes({ clock, argv, traceBytesMax = TRACE_BYTES_MAX }: PprofDeps): ReadonlyMap<string, Route> {
  const opening = openSession();
  // If Node was built without an inspector, the requests report the error.
  opening.catch(() => {});
  let isProfiling = false;
  let isTracing = false;

  const profile: Route = async (_request, response, { query }) => {
    if (isProfiling) return refuse(response, 500, "Could not enable CPU profiling: cpu profiling already in use");
    isProfiling = true;
    try {
      const session = await opening;
      await session.post("Profiler.enable");
      await session.post("Profiler.setSamplingInterval", { interval: CPU_SAMPLE_MICROSECONDS });
      const startedMs = clock.nowMs();
      await session.post("Profiler.start");
      await waitUntilDone(clock, secondsOf(query, PROFILE_SECONDS), response);
      const result = await session.post("Profiler.stop");
      await session.post("Profiler.disable");
      sendProfile(response, "profile", {
        types: [
          { type: "samples", unit: "count" },
          { type: "cpu", unit: "nanoseconds" },
        ],
        samples: cpuSamples(result.profile),
        period: CPU_SAMPLE_MICROSECONDS * 1000,
        startedMs,
        durationMs: (result.profile.endTime - result.profile.startTime) / 1000,
      });
    } finally {
      isProfiling = false;
    }
  };

  const heap: Route = async (_request, response, { query }) => {
    const session = await opening;
    const result = await session.post("HeapProfiler.getSamplingProfile");
    const samples = heapSamples(result.profile);
    if (Number(query.get("debug")) > 0) {
      const total = samples.reduce((sum, { values }) => sum + (values[0] as number), 0);
      const lines = samples
        .sort((a, b) => (b.values[0] as number) - (a.values[0] as number))
        .map(({ stack, values }) => {
          const frames = stack.map(({ name, file, line }) => `#\t${name}\t${file}:${line}`);
          return [`${values[0]} @`, ...frames, ""].join("\n");
        });
      return sendText(response, 200, `heap profile: ${total} bytes @ heap/${HEAP_SAMPLE_BYTES}\n${lines.join("\n")}`);
    }
    sendProfile(response, "heap", {
      types: [{ type: "inuse_space", unit: "bytes" }],
      samples,
      period: HEAP_SAMPLE_BYTES,
      startedMs: clock.nowMs(),
    });
  };

  const goroutine: Route = (_request, response, { query }) => {
    const resources = activeResources();
    if (Number(query.get("debug")) > 0) {
      const total = resources.reduce((sum, { count }) => sum + count, 0);
      const lines = resources.map(({ kind, count }) => `${count} @ ${kind}\n`);
      return sendText(response, 200, `goroutine profile: total ${total}\n${lines.join("")}`);
    }
    sendProfile(response, "goroutine", {
      types: [{ type: "goroutine", unit: "count" }],
      samples: resources.map(({ kind, count }) => ({ stack: [{ name: kind, file: "", line: 0 }], values: [count] })),
      period: 1,
      startedMs: clock.nowMs(),
    });
  };

  const trace: Route = async (_request, response, { query }) => {
    if (isTracing) return refuse(response, 500, "Could not enable tracing: tracing is already enabled");
    isTracing = true;
    const complete = Promise.withResolvers<void>();
    const events: string[] = [];
    let bytes = 0;
    const full = new AbortController();
    const onData = ({ params }: { params: { value: unknown[] } }) => {
      for (const event of params.value) {
        // Drop events that arrive after the limit was reached.
        if (bytes >= traceBytesMax) break;
        const text = JSON.stringify(event);
        events.push(text);
        bytes += text.length + 1;
      }
      if (bytes >= traceBytesMax) full.abort();
    };
    let session: Session | undefined;
    try {
      session = await opening;
      session.on("NodeTracing.tracingComplete", complete.resolve);
      session.on("NodeTracing.dataCollected", onData as never);
      const traceConfig = { includedCategories: ["node", "node.async_hooks", "v8"] };
      await session.post("NodeTracing.start", { traceConfig });
      await waitUntilDone(clock, secondsOf(query, TRACE_SECONDS), response, full);
      await session.post("NodeTracing.stop");
      await complete.promise;
      sendAttachment(response, "trace", "application/json", Buffer.from(`{"traceEvents":[${events.join(",")}]}`));
    } finally {
      session?.off("NodeTracing.tracingComplete", complete.resolve);
      session?.off("NodeTracing.dataCollected", onData as never);
      isTracing = false;
    }
  };

  const descriptions: Readonly<Record<string, string>> = {
    cmdline: "The command line of this process.",
    goroutine: "Resources that keep the event loop alive, counted by kind.",
    heap: "Live objects of the JavaScript heap, by allocation site.",
    profile: "CPU time of the main thread. Set the duration with ?seconds=N.",
    symbol: "Symbol lookup for pprof. It is not needed, because the profiles contain function names.",
    trace: "Trace events of Node and V8, as JSON. Set the duration with ?seconds=N.",
  };
  const index: Route = (_request, response) => {
    const count = process.getActiveResourcesInfo().length;
    const rows = Object.entries(descriptions).map(([name, text]) => {
      const link = `<a href='${name}${name === "goroutine" || name === "heap" ? "?debug=1" : ""}'>${name}</a>`;
      return `<tr><td>${name === "goroutine" ? count : ""}</td><td>${link}</td><td>${text}</td></tr>`;
    });
    const page = `<html>
<head>
<title>/debug/pprof/</title>
</head>
<body>
<p>Profiles of this server in pprof format. Add ?debug=1 to get heap and goroutine as text.</p>
<table>
<thead><td>Count</td><td>Profile</td><td></td></thead>
${rows.join("\n")}
</table>
</body>
</html>
`;
    answer(response, 200, { "Content-Type": "text/html; charset=utf-8", "X-Content-Type-Options": "nosniff" }, page);
  };

  return new Map<string, Route>([
    [PREFIX, index],
    [`${PREFIX}cmdline`, (_request, response) => sendText(response, 200, argv.join("\0"))],
    [`${PREFIX}symbol`, (_request, response) => sendText(response, 200, "num_symbols: 1\n")],
    [`${PREFIX}profile`, profile],
    [`${PREFIX}heap`, heap],
    [`${PREFIX}goroutine`, goroutine],
    [`${PREFIX}trace`, trace],
  ]);
}

/** Handles paths below the prefix that are not profiles. Returns whether it has answered. */
export function unknownProfile(request: HttpRequest, response: HttpResponse, path: string): boolean {
  if (path === "/debug/pprof") {
    redirect(request, response, PREFIX);
    return true;
  }
  if (!path.startsWith(PREFIX)) return false;
  refuse(response, 404, "Unknown profile");
  return true;
}
