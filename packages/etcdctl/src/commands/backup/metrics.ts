// The Prometheus metrics and the probes of `backup run`.
import { once } from "node:events";
import http from "node:http";
import type { Figures } from "@etcd-ts/backup/writer";
import { badArgs, ERROR, ExitError } from "@etcd-ts/cli";
import { errnoText } from "@etcd-ts/formats/go/errno";

/** A standby is ready while its writer is. */
const READY_AGE_MS_MAX = 5 * 60_000;

function metricsText(figures: Figures, nowMs: number): string {
  // Before the first success, an age counts from the start, so that an alert on it fires too.
  const age = (ms: number): number => Math.max(0, nowMs - (ms || figures.startMs)) / 1000;
  const rows: readonly (readonly [name: string, value: number, help: string])[] = [
    ["lag_seconds", age(figures.durableMs), "Time since the repository last had every change."],
    ["lag_revisions", Math.max(0, figures.clusterRevision - figures.revision), "Revisions that are not stored yet."],
    ["last_good_age_seconds", age(figures.goodMs), "Age of the newest restore point."],
    ["base_age_seconds", age(figures.baseMs), "Age of the newest base snapshot."],
    ["last_verified_age_seconds", age(figures.verifiedMs), "Time since a scheduled verification last found nothing."],
    ["verification_failed", Number(figures.hasVerificationFailed), "1 if the last scheduled verification has failed."],
    ["prune_failed", Number(figures.hasPruneFailed), "1 if the last attempt to prune has failed."],
    ["base_interval_seconds", figures.baseIntervalMs / 1000, "Value of --base-interval."],
    ["start_time_seconds", Math.round(figures.startMs / 1000), "Start of the process, in seconds since 1970."],
    ["active", Number(figures.isActive), "1 for the writer, 0 for a standby."],
    ["revision", figures.revision, "Newest revision in the repository."],
    ["errors_total", figures.errors, "Failed attempts to read the cluster or write the repository."],
    ["gaps_total", figures.gaps, "Times that the history could not be continued, and a new chain began."],
    ["lost_objects_total", figures.losses, "Times that a base or a segment had disappeared from the repository."],
    ["mass_deletions_total", figures.massDeletions, "Times that many keys without a lease vanished within a minute."],
  ];
  return rows
    .map(([short, value, help]) => {
      const name = `etcd_backup_${short}`;
      return `# HELP ${name} ${help}\n# TYPE ${name} ${short.endsWith("_total") ? "counter" : "gauge"}\n${name} ${value}\n`;
    })
    .join("");
}

/** @param address `HOST:PORT`, `:PORT` or an `http://` URL; empty serves nothing */
export async function serveMetrics(address: string, figures: Figures): Promise<Disposable | undefined> {
  if (address === "") return undefined;
  const [, host, port] = /^(?:http:\/\/)?\[?([^[\]/]*?)\]?:(\d{1,5})\/?$/.exec(address) ?? [];
  if (port === undefined || Number(port) > 65_535) throw badArgs(`--listen-metrics takes HOST:PORT, not "${address}"`);
  const server = http.createServer((request, response) => {
    const route = request.url?.split("?")[0];
    if (route === "/livez" || route === "/readyz") {
      const isOk = route === "/livez" || Date.now() - figures.goodMs <= READY_AGE_MS_MAX;
      return void response.writeHead(isOk ? 200 : 503).end(isOk ? "ok\n" : "no restore point in the last 5 minutes\n");
    }
    if (route !== "/metrics") return void response.writeHead(404).end();
    response.writeHead(200, { "Content-Type": "text/plain; version=0.0.4" }).end(metricsText(figures, Date.now()));
  });
  await once(server.listen(Number(port), host || undefined), "listening").catch((error: unknown) => {
    throw new ExitError(ERROR, `cannot serve metrics at ${address}: ${errnoText(error)}`, { cause: error });
  });
  return { [Symbol.dispose]: () => server.close().closeAllConnections() };
}
