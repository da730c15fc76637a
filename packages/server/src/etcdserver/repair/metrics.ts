/** Metrics of damage in the database, which etcd does not have. */
import { counter, type Family, gauge, type Registry } from "../../lib/metrics.ts";
import type { ServerObserver } from "../environment.ts";

const families = (state: { isDamaged: boolean; isRepairing: boolean; repairs: number }): Family[] => [
  counter(
    "etcd_ts_database_repairs_total",
    "The number of times that this process has repaired a damaged database.",
    state.repairs,
  ),
  gauge("etcd_ts_database_damaged", "1 if damage was found in the database, otherwise 0.", Number(state.isDamaged)),
  gauge(
    "etcd_ts_database_repairing",
    "1 while the member serves no clients because it is repairing its database, otherwise 0.",
    Number(state.isRepairing),
  ),
];

export const familiesDuringRepair = (repairs: number, isDamaged: boolean): Family[] =>
  families({ isDamaged, isRepairing: true, repairs });

/** A repair is part of a start, and each start has its own registry, so the caller counts `repairs`. */
export function repairMetrics(registry: Registry, isDamaged: () => boolean, repairs: number): ServerObserver {
  registry.collect(() => families({ isDamaged: isDamaged(), isRepairing: false, repairs }));
  return {
    scrubbed: registry.counter(
      "etcd_ts_database_scrubs_total",
      "The number of background passes that verified all rows of the database.",
    ),
  };
}
