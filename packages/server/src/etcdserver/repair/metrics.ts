/** Metrics of damage in the database, which etcd does not have. */
import { gauge, type Registry } from "../../lib/metrics.ts";
import type { ServerObserver } from "../environment.ts";

/** A repair is part of a start, and each start has its own registry, so the caller counts `repairs`. */
export function repairMetrics(registry: Registry, isDamaged: () => boolean, repairs: number): ServerObserver {
  const repaired = registry.counter(
    "etcd_ts_database_repairs_total",
    "The number of times that this process has repaired a damaged database.",
  );
  for (let i = 0; i < repairs; i++) repaired();
  registry.collect(() => [
    gauge("etcd_ts_database_damaged", "1 if damage was found in the database, otherwise 0.", isDamaged() ? 1 : 0),
  ]);
  return {
    scrubbed: registry.counter(
      "etcd_ts_database_scrubs_total",
      "The number of background passes that verified all rows of the database.",
    ),
  };
}
