// Finds each member's metrics page: at its client URL, or at one of --metrics-urls.
import { flag, hexId } from "@etcd-ts/cli";
import type { Connected } from "../context.ts";
import { FILE_METRIC } from "./disk.ts";
import { fetchPage, Metrics, metricsUrl, type Page } from "./metrics.ts";
import { askUntilOwn } from "./own-answer.ts";

export const metricsFlag = () =>
  flag.strings("metrics-urls", "metrics pages of members that do not serve them at their client URLs", {
    isExtra: true,
  });

export const METRICS_ADVICE = "name its metrics page with --metrics-urls";

type Connection = Pick<Connected, "tls" | "timeoutMs">;

/** Returns the ID, in hex, of the member whose page this is. @throws Error if it is no member's */
function parseMetricsPage({ status, text }: Page): { readonly metrics: Metrics; readonly id: string } {
  if (status !== 200) throw new Error(`HTTP status ${status}`);
  const metrics = new Metrics(text);
  const [id] = metrics.labelsOf("etcd_server_id", "server_id");
  if (id === undefined) throw new Error("not an etcd metrics page");
  return { metrics, id };
}

export interface OwnPage extends Pick<Page, "date"> {
  readonly metrics: Metrics;
  /** Wall-clock times of the request that has brought the page. */
  readonly sentMs: number;
  readonly receivedMs: number;
}

/**
 * Fetches the page of member `id`, or without an ID that of any member. Each request has a new connection, which a load
 * balancer may send to another member. @throws Error if the member's own page cannot be had
 */
export async function fetchOwnPage(
  { tls, timeoutMs }: Connection,
  id: bigint | undefined,
  url: string,
): Promise<OwnPage> {
  const otherIn = (page: { readonly id: string }): string | undefined =>
    id && page.id !== hexId(id) ? page.id : undefined;
  const page = await askUntilOwn(async () => {
    const sentMs = Date.now();
    const fetched = await fetchPage(url, tls, timeoutMs);
    return { sentMs, receivedMs: Date.now(), date: fetched.date, ...parseMetricsPage(fetched) };
  }, otherIn);
  if (otherIn(page) !== undefined) throw new Error(`member ${page.id} answers there`);
  return page;
}

export class MemberMetrics {
  readonly #connection: Connection;
  /** The given URLs, by the member ID in hex that their pages have. */
  readonly urlsById: ReadonlyMap<string, string>;

  private constructor(connection: Connection, urlsById: ReadonlyMap<string, string>) {
    this.#connection = connection;
    this.urlsById = urlsById;
  }

  /** @throws Error if one of the URLs has no metrics of etcd */
  static async open({ tls, timeoutMs }: Connection, urls: readonly string[]): Promise<MemberMetrics> {
    const found = urls.map(async (given): Promise<[string, string]> => {
      const url = /^https?:\/\/[^/?]+\/?$/.test(given) ? `${given.replace(/\/$/, "")}/metrics` : given;
      try {
        return [parseMetricsPage(await fetchPage(url, tls, timeoutMs)).id, url];
      } catch (error) {
        throw new Error(`--metrics-urls: ${url}: ${(error as Error).message}`);
      }
    });
    return new MemberMetrics({ tls, timeoutMs }, new Map(await Promise.all(found)));
  }

  urlOf(id: bigint | undefined, endpoint: string): string {
    return this.urlsById.get(hexId(id ?? 0n)) ?? metricsUrl(endpoint, this.#connection.tls);
  }

  /** Returns undefined if the member's own page cannot be had. */
  async read(at: {
    readonly member: { readonly id: bigint };
    readonly endpoint: string;
  }): Promise<Metrics | undefined> {
    const url = this.urlOf(at.member.id, at.endpoint);
    return (await fetchOwnPage(this.#connection, at.member.id, url).catch(() => undefined))?.metrics;
  }
}

/** Returns whether the page is that of a member of etcd-ts. */
export const isOwnServer = (metrics: Metrics | undefined): boolean => metrics?.value(FILE_METRIC) !== undefined;

/** Returns whether the page may lack calls: etcd 3.6.0 to 3.6.5 count those of only one of their client listeners. */
export const mayMissCalls = (metrics: Metrics): boolean =>
  metrics.labelsOf("etcd_server_version", "server_version").some((version) => /^3\.6\.[0-5](?!\d)/.test(version));
