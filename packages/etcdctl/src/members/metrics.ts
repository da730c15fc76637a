// Reads a server's /metrics page.
import type { TlsOptions } from "@etcd-ts/client";
import { httpGet, parseEndpoint } from "@etcd-ts/client/net";

/** Measured durations, from a histogram. */
export interface Durations {
  readonly count: number;
  readonly seconds: number;
  /** Cumulative counts by upper bound in seconds, ascending. */
  readonly buckets: readonly { readonly bound: number; readonly count: number }[];
}

/** Returns what was measured between two readings of a histogram. */
export const durationsSince = (first: Durations, last: Durations): Durations => ({
  count: last.count - first.count,
  seconds: last.seconds - first.seconds,
  buckets: last.buckets.map(({ bound, count }, i) => ({ bound, count: count - (first.buckets[i]?.count ?? 0) })),
});

/** Returns a lower bound of the longest duration, from the buckets. */
export const slowestSeconds = ({ count, buckets }: Durations): number =>
  buckets.findLast((bucket) => bucket.count < count)?.bound ?? 0;

type Labels = Readonly<Record<string, string>>;

interface Series {
  readonly labels: Labels;
  readonly value: number;
}

const sumOf = (series: readonly Series[]): number => series.reduce((sum, { value }) => sum + value, 0);

/** The values of a page, by name and labels. */
export class Metrics {
  readonly #series = new Map<string, Series[]>();

  constructor(page: string) {
    for (const line of page.split("\n")) {
      const [, name, labels = "", value] = /^([a-z_]\w*)(?:\{(.*)\})? (\S+)/i.exec(line) ?? [];
      if (name === undefined) continue;
      const pairs = [...labels.matchAll(/(\w+)="([^"]*)"/g)].map(([, label = "", text = ""]) => [label, text]);
      const known = this.#series.get(name) ?? [];
      known.push({ labels: Object.fromEntries(pairs) as Labels, value: Number(value) });
      this.#series.set(name, known);
    }
  }

  /** Returns the sum of the values with these labels; undefined if the page lacks the metric. */
  value(name: string, wanted: Labels = {}): number | undefined {
    return this.#series.has(name) ? sumOf(this.#chosen(name, wanted)) : undefined;
  }

  #chosen(name: string, wanted: Labels): readonly Series[] {
    const isWanted = ({ labels }: Series) => Object.entries(wanted).every(([label, text]) => labels[label] === text);
    return (this.#series.get(name) ?? []).filter(isWanted);
  }

  /** Sums the series that match `wanted`, grouped by the value of `label`. */
  valuesBy(label: string, name: string, wanted: Labels = {}): ReadonlyMap<string, number> {
    const sums = new Map<string, number>();
    for (const { labels, value } of this.#chosen(name, wanted)) {
      const text = labels[label];
      if (text !== undefined) sums.set(text, (sums.get(text) ?? 0) + value);
    }
    return sums;
  }

  /** Returns the values that a label has, in the page's order. */
  labelsOf(name: string, label: string): readonly string[] {
    return [...this.valuesBy(label, name).keys()];
  }

  /** Returns the sum of the histograms that have all of these labels; undefined if there are none. */
  durations(name: string, wanted: Labels = {}): Durations | undefined {
    const counts = this.#chosen(`${name}_count`, wanted);
    if (counts.length === 0) return undefined;
    const byBound = new Map<number, number>();
    for (const { labels, value } of this.#chosen(`${name}_bucket`, wanted)) {
      const bound = labels["le"] === "+Inf" ? Number.POSITIVE_INFINITY : Number(labels["le"]);
      byBound.set(bound, (byBound.get(bound) ?? 0) + value);
    }
    const buckets = [...byBound].map(([bound, count]) => ({ bound, count })).toSorted((a, b) => a.bound - b.bound);
    return { count: sumOf(counts), seconds: sumOf(this.#chosen(`${name}_sum`, wanted)), buckets };
  }
}

/** Returns the URL of the metrics page at a client endpoint. */
export function metricsUrl(endpoint: string, tls: TlsOptions | undefined): string {
  const { path, isTls, authority } = parseEndpoint(endpoint, tls !== undefined);
  return `${path === undefined ? `${isTls ? "https" : "http"}://${authority}` : endpoint}/metrics`;
}

/** Returns undefined if the member does not serve its metrics at this client endpoint. */
export async function readMetrics(
  { tls, timeoutMs }: { readonly tls: TlsOptions | undefined; readonly timeoutMs: number },
  endpoint: string,
): Promise<Metrics | undefined> {
  const page = await fetchPage(metricsUrl(endpoint, tls), tls, timeoutMs).catch(() => undefined);
  return page?.status === 200 ? new Metrics(page.text) : undefined;
}

/** Returns the value of a metric, which must be positive. @throws Error whose message is one line for the user */
export async function readMetric(name: string, endpoint: string, tls: TlsOptions | undefined): Promise<number> {
  const { text } = await fetchPage(metricsUrl(endpoint, tls), tls).catch((error: unknown) => {
    throw new Error(`fetch error: ${(error as Error).message}`);
  });
  const line = text.split("\n").find((each) => each.startsWith(`${name} `));
  if (line === undefined) throw new Error(`could not find: ${name}`);
  const value = Number(line.slice(name.length).trim());
  if (!(value > 0)) throw new Error(`parse error: ${line}`);
  return value;
}

/** Of a compressed page, once it is unpacked. etcd's metrics take 200 kB. */
const PAGE_BYTES_MAX = 64 * 2 ** 20;

export interface Page {
  readonly status: number;
  readonly text: string;
  /** The Date header: the server's time in whole seconds; undefined if the response has none. */
  readonly date: string | undefined;
}

/** The port has rejected a request of HTTP/1, as etcd's does if HTTP has a port of its own. */
export class NoHttpError extends Error {}

export async function fetchPage(url: string, tls: TlsOptions | undefined, timeoutMs = 30_000): Promise<Page> {
  const [, endpoint = url, path = "/"] = /^(.*?)(\/debug\/vars|\/v2\/members|\/[^/]*)$/.exec(url) ?? [];
  const options = { tls, timeoutMs, headers: { "Accept-Encoding": "gzip" } };
  const response = await httpGet(parseEndpoint(endpoint, tls !== undefined), path, options).catch((error: unknown) => {
    const { code, message } = error as NodeJS.ErrnoException;
    // With TLS, gRPC closes a connection that has not chosen HTTP/2.
    if (code === "ECONNRESET") throw new NoHttpError(message, { cause: error });
    if (code !== "HPE_INVALID_CONSTANT") throw error;
    throw new NoHttpError("the port does not serve HTTP pages", { cause: error });
  });
  const body = Buffer.concat(await response.toArray());
  const isPacked = response.headers["content-encoding"] === "gzip";
  const page = isPacked ? (await import("node:zlib")).gunzipSync(body, { maxOutputLength: PAGE_BYTES_MAX }) : body;
  return { status: response.statusCode ?? 0, text: page.toString("utf8"), date: response.headers.date };
}
