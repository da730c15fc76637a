/** Content of `/metrics`. Hot paths only increment plain numbers, which are formatted when a scrape comes in. */
import { readdirSync, readFileSync } from "node:fs";
import { codeName } from "@etcd-ts/client/wire/internal";
import type { EtcdServer } from "../../etcdserver/index.ts";
import { hexId } from "../../lib/bytes.ts";
import { counter, type Family, formatFamilies, gauge, LabelledHistograms, LabelledValues } from "../../lib/metrics.ts";
import { softLimit } from "../../lib/process-limits.ts";
import type { CallContext, CallHooks, MethodDescriptor, ServiceRegistration } from "../../rpc/index.ts";

const GRPC_CODES = 17;
const HANDLING_BOUNDS = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];
/** Clients choose their version string freely, so the number and length of stored versions are limited. */
const CLIENT_VERSIONS_MAX = 100;
const CLIENT_VERSION_CHARS_MAX = 64;

const typeNames = {
  unary: "unary",
  serverStream: "server_stream",
  clientStream: "client_stream",
  bidi: "bidi_stream",
} as const;

interface MethodCounts {
  readonly labels: { readonly grpc_method: string; readonly grpc_service: string; readonly grpc_type: string };
  started: number;
  received: number;
  sent: number;
  /** Indexed by gRPC code. */
  readonly handled: number[];
}

function countsOf(method: Pick<MethodDescriptor, "path" | "kind">): MethodCounts {
  const [, service = "", name = ""] = method.path.split("/");
  return {
    labels: { grpc_method: name, grpc_service: service, grpc_type: typeNames[method.kind] },
    started: 0,
    received: 0,
    sent: 0,
    handled: new Array<number>(GRPC_CODES).fill(0),
  };
}

/** Services whose metric series are created on the first call. Other services have theirs from startup. */
const LAZY_SERVICES: ReadonlySet<string> = new Set(["v3lockpb.Lock", "v3electionpb.Election"]);

export class ServerMetrics {
  readonly #methods = new Map<string, MethodCounts>();
  readonly #starts = new WeakMap<CallContext, number>();
  readonly #handling = new LabelledHistograms(HANDLING_BOUNDS);
  readonly #isExtensive: boolean;
  readonly #nowMs: () => number;
  /** Request counts, keyed by the API version that the client reports. */
  readonly #clientRequests = new Map<string, { unary: number; stream: number }>();
  readonly #checkResults = new LabelledValues();
  readonly #checkCounts = new LabelledValues();
  readonly #collectors: (() => readonly Family[])[] = [];
  #receivedBytes = 0;
  #sentBytes = 0;
  healthSuccess = 0;
  healthFailures = 0;
  #scrapes = 0;

  /** `nowMs` is a monotonic clock. */
  constructor(nowMs: () => number, isExtensive: boolean) {
    this.#nowMs = nowMs;
    this.#isExtensive = isExtensive;
  }

  /** Adds metric families of other modules, which are collected at every scrape. */
  addFamilies(families: () => readonly Family[]): void {
    this.#collectors.push(families);
  }

  addServices(services: readonly ServiceRegistration[]): void {
    for (const { service } of services) {
      if (LAZY_SERVICES.has(service.typeName)) continue;
      for (const method of Object.values(service.methods)) this.#methods.set(method.path, countsOf(method));
    }
  }

  #counts(call: CallContext): MethodCounts {
    let counts = this.#methods.get(call.path);
    if (!counts) {
      counts = countsOf(call);
      this.#methods.set(call.path, counts);
    }
    return counts;
  }

  /** Counts a client's call by the API version that it reports. */
  clientRequest(call: CallContext): void {
    const version = call.metadata.get("client-api-version") ?? "unknown";
    let counts = this.#clientRequests.get(version);
    if (!counts) {
      if (this.#clientRequests.size >= CLIENT_VERSIONS_MAX || version.length > CLIENT_VERSION_CHARS_MAX) return;
      counts = { unary: 0, stream: 0 };
      this.#clientRequests.set(version, counts);
    }
    if (call.kind === "unary") counts.unary++;
    else counts.stream++;
  }

  readonly hooks: Required<Pick<CallHooks, "started" | "received" | "sent" | "ended">> = {
    started: (call) => {
      this.#counts(call).started++;
      if (this.#isExtensive) this.#starts.set(call, this.#nowMs());
    },
    received: (call, byteLength) => {
      this.#receivedBytes += byteLength;
      this.#counts(call).received++;
    },
    sent: (call, byteLength) => {
      this.#sentBytes += byteLength;
      this.#counts(call).sent++;
    },
    ended: (call, error) => {
      const counts = this.#counts(call);
      const code = error?.code ?? 0;
      counts.handled[code] = (counts.handled[code] ?? 0) + 1;
      const start = this.#isExtensive ? this.#starts.get(call) : undefined;
      if (start !== undefined) this.#handling.observe(counts.labels, (this.#nowMs() - start) / 1000);
    },
  };

  healthCheck(type: string, name: string, isOk: boolean): void {
    this.#checkResults.set({ type, name }, Number(isOk));
    this.#checkCounts.add({ type, name, status: isOk ? "success" : "error" });
  }

  /** Returns the text of a scrape. */
  render(server: EtcdServer | undefined): string {
    this.#scrapes++;
    const families = [
      ...this.#calls(),
      ...this.#health(),
      ...(server ? serverFamilies(server) : []),
      ...processFamilies(),
      // The scrape in progress.
      gauge("promhttp_metric_handler_requests_in_flight", "Current number of scrapes being served.", 1),
      {
        name: "promhttp_metric_handler_requests_total",
        help: "Total number of scrapes by HTTP status code.",
        type: "counter" as const,
        samples: [{ labels: { code: "200" }, value: this.#scrapes }],
      },
      ...this.#collectors.flatMap((collect) => collect()),
    ];
    return formatFamilies(families);
  }

  #calls(): Family[] {
    const methods = [...this.#methods.values()];
    const perMethod = (name: string, help: string, value: (counts: MethodCounts) => number): Family => ({
      name,
      help,
      type: "counter",
      samples: methods.map((counts) => ({ labels: counts.labels, value: value(counts) })),
    });
    const families: Family[] = [
      perMethod("grpc_server_started_total", "Total number of RPCs started on the server.", ({ started }) => started),
      {
        name: "grpc_server_handled_total",
        help: "Total number of RPCs completed on the server, regardless of success or failure.",
        type: "counter",
        samples: methods.flatMap(({ labels, handled }) =>
          handled.map((value, code) => ({ labels: { grpc_code: codeName(code), ...labels }, value })),
        ),
      },
      perMethod(
        "grpc_server_msg_received_total",
        "Total number of RPC stream messages received on the server.",
        ({ received }) => received,
      ),
      perMethod(
        "grpc_server_msg_sent_total",
        "Total number of gRPC stream messages sent by the server.",
        ({ sent }) => sent,
      ),
      counter(
        "etcd_network_client_grpc_received_bytes_total",
        "The total number of bytes received from grpc clients.",
        this.#receivedBytes,
      ),
      counter(
        "etcd_network_client_grpc_sent_bytes_total",
        "The total number of bytes sent to grpc clients.",
        this.#sentBytes,
      ),
      {
        name: "etcd_server_client_requests_total",
        help: "The total number of client requests per client version.",
        type: "counter",
        samples: [...this.#clientRequests].flatMap(([client_api_version, counts]) =>
          (["unary", "stream"] as const)
            .filter((type) => counts[type] > 0)
            .map((type) => ({ labels: { type, client_api_version }, value: counts[type] })),
        ),
      },
    ];
    if (this.#isExtensive) {
      families.push(
        this.#handling.family(
          "grpc_server_handling_seconds",
          "Histogram of response latency (seconds) of gRPC that had been application-level handled by the server.",
        ),
      );
    }
    return families;
  }

  #health(): Family[] {
    return [
      counter("etcd_server_health_success", "The total number of successful health checks", this.healthSuccess),
      counter("etcd_server_health_failures", "The total number of failed health checks", this.healthFailures),
      this.#checkResults.family("gauge", "etcd_server_healthcheck", "The result of each kind of healthcheck."),
      this.#checkCounts.family(
        "counter",
        "etcd_server_healthchecks_total",
        "The total number of each kind of healthcheck.",
      ),
    ];
  }
}

function infoGauge(name: string, help: string, label: string, text: string): Family {
  return { name, help, type: "gauge", samples: [{ labels: { [label]: text }, value: 1 }] };
}

function serverFamilies(server: EtcdServer): Family[] {
  const view = server.raftView();
  const families = [
    infoGauge(
      "etcd_server_version",
      "Which version is running. 1 for 'server_version' label with current version.",
      "server_version",
      server.versions.report().etcdserver,
    ),
    infoGauge(
      "etcd_server_id",
      "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
      "server_id",
      hexId(server.member.id),
    ),
    gauge(
      "etcd_server_has_leader",
      "Whether or not a leader exists. 1 is existence, 0 is not.",
      Number(view.leaderId !== 0n),
    ),
    gauge(
      "etcd_server_is_leader",
      "Whether or not this member is a leader. 1 if is, 0 otherwise.",
      Number(view.isLeader),
    ),
    gauge(
      "etcd_server_is_learner",
      "Whether or not this member is a learner. 1 if is, 0 otherwise.",
      Number(view.isLearner),
    ),
    gauge(
      "etcd_server_proposals_committed_total",
      "The total number of consensus proposals committed.",
      view.committedIndex,
    ),
    gauge("etcd_debugging_auth_revision", "The current revision of auth store.", server.authRevision()),
    gauge("etcd_server_proposals_applied_total", "The total number of consensus proposals applied.", view.appliedIndex),
  ];
  const clusterVersion = server.clusterVersion();
  if (clusterVersion) {
    families.push(
      infoGauge(
        "etcd_cluster_version",
        "Which version is running. 1 for 'cluster_version' label with current cluster version",
        "cluster_version",
        clusterVersion.split(".").slice(0, 2).join("."),
      ),
    );
  }
  return families;
}

/** Returns the number of open files and the soft limits for files and address space; undefined without /proc. */
export function fileDescriptors():
  | { readonly used: number; readonly limit: number; readonly addressSpace: number }
  | undefined {
  try {
    return {
      used: readdirSync("/proc/self/fd").length,
      limit: Math.min(softLimit("Max open files"), 2 ** 63),
      addressSpace: Math.min(softLimit("Max address space"), 2 ** 64),
    };
  } catch {
    return undefined;
  }
}

/** Like `process.memoryUsage()`, which throws on Linux without /proc. The peak then stands in for the resident size. */
export function memoryUsage(): Pick<NodeJS.MemoryUsage, "rss" | "heapTotal" | "heapUsed" | "external"> {
  try {
    return process.memoryUsage();
  } catch {
    const heap = process.getBuiltinModule("node:v8").getHeapStatistics();
    const rss = process.resourceUsage().maxRSS * 1024;
    return { rss, heapTotal: heap.total_heap_size, heapUsed: heap.used_heap_size, external: heap.external_memory };
  }
}

/**
 * Returns the `process_*` families of the official Prometheus clients. Without /proc, those that need it are omitted.
 */
function processFamilies(): Family[] {
  const usage = process.resourceUsage();
  const families = [
    counter(
      "process_cpu_seconds_total",
      "Total user and system CPU time spent in seconds.",
      (usage.userCPUTime + usage.systemCPUTime) / 1e6,
    ),
    gauge("process_resident_memory_bytes", "Resident memory size in bytes.", memoryUsage().rss),
  ];
  const files = fileDescriptors();
  if (files) {
    families.push(
      gauge("process_open_fds", "Number of open file descriptors.", files.used),
      gauge("process_max_fds", "Maximum number of open file descriptors.", files.limit),
      gauge(
        "process_virtual_memory_max_bytes",
        "Maximum amount of virtual memory available in bytes.",
        files.addressSpace,
      ),
      gauge("os_fd_used", "The number of used file descriptors.", files.used),
      gauge("os_fd_limit", "The file descriptor limit.", files.limit),
    );
  }
  try {
    const boot = Number(/^btime (\d+)/m.exec(readFileSync("/proc/stat", "utf8"))?.[1]);
    const stat = readFileSync("/proc/self/stat", "utf8");
    // Fields after the program's name, which may contain spaces: field 20 is the start time in ticks since boot, 21 the
    // virtual memory size.
    const fields = stat.substring(stat.lastIndexOf(")") + 2).split(" ");
    families.push(
      gauge(
        "process_start_time_seconds",
        "Start time of the process since unix epoch in seconds.",
        boot + Number(fields[19]) / 100,
      ),
      gauge("process_virtual_memory_bytes", "Virtual memory size in bytes.", Number(fields[20])),
    );
  } catch {
    // There is no /proc.
  }
  return families;
}
