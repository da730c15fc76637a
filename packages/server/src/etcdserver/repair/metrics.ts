/** Metrics of damage in the database, which etcd does not have. */
import { counter, type Family, gauge, type Registry } from "../../lib/metrics.ts";
import type { ServerObserver } from "../environment.ts";
import type { DatabaseState } from "../../lib/damage.ts";

const families = (state: {
  name: DatabaseState;
  isDamaged: boolean;
  isRepairing: boolean;
  repairs: number;
}): Family[] => [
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
  {
    name: "etcd_ts_database_state",
    help: "1, with a label that says whether the database is intact, or what its repair needs.",
    type: "gauge",
    samples: [{ labels: { state: state.name }, value: 1 }],
  },
];

export const familiesDuringRepair = (repairs: number, isDamaged: boolean, name: DatabaseState): Family[] =>
  families({ name, isDamaged, isRepairing: true, repairs });

/** A repair is part of a start, and each start has its own registry, so the caller counts `repairs`. */
export function repairMetrics(registry: Registry, stateOf: () => DatabaseState, repairs: number): ServerObserver {
  registry.collect(() => {
    const name = stateOf();
    return families({ name, isDamaged: name !== "intact", isRepairing: false, repairs });
  });
  return {
    scrubbed: registry.counter(
      "etcd_ts_database_scrubs_total",
      "The number of background passes that verified all rows of the database.",
    ),
  };
}
