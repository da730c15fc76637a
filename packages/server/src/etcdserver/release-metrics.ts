/** Metrics that a member has only while it acts as a later release of etcd; lib/releases.ts says which. */
import type { Config } from "../config/index.ts";
import { hexId } from "../lib/bytes.ts";
import { exponentialBounds, type Family, Histogram, LabelledHistograms, type Registry } from "../lib/metrics.ts";
import type { Cluster } from "../membership/index.ts";
import type { ServerObserver } from "./environment.ts";

const REQUEST_DURATION = "etcd_server_request_duration_seconds";
const SEND_LOOP = "etcd_debugging_server_watch_send_loop";
const RANGE_BOUNDS = exponentialBounds(0.0001, 2, 20);
const DURATION_BOUNDS = exponentialBounds(0.001, 2, 14);

export function releaseMetrics(registry: Registry, cluster: Cluster, config: Config): ServerObserver {
  const ranges = new LabelledHistograms(RANGE_BOUNDS);
  const succeededRanges = ranges.at({ success: "true" });
  const requests = new LabelledHistograms(DURATION_BOUNDS);
  // Cached by type: a lookup by labels would slow down every request.
  const succeededRequests = new Map<string, Histogram>();
  const responses = new Histogram(DURATION_BOUNDS);
  const perEvent = new Histogram(DURATION_BOUNDS);
  const control = new Histogram(DURATION_BOUNDS);
  const progress = new Histogram(DURATION_BOUNDS);
  const families = (): Family[] => [
    ranges.family("etcd_server_range_duration_seconds", "Time spent reading the keys of a range request."),
    knownPeers(cluster),
    featureStates(cluster, config),
    requests.family(REQUEST_DURATION, "Time from the arrival of a request to its result, by type."),
    responses.family(`${SEND_LOOP}_watch_stream_duration_seconds`, "Time spent sending a watch response."),
    perEvent.family(
      `${SEND_LOOP}_watch_stream_duration_per_event_seconds`,
      "Time spent sending a watch response, divided by the number of its events.",
    ),
    control.family(
      `${SEND_LOOP}_control_stream_duration_seconds`,
      "Time spent sending the response to the creation or cancellation of a watcher.",
    ),
    progress.family(`${SEND_LOOP}_progress_duration_seconds`, "Time spent on a progress tick of a watch stream."),
  ];
  registry.collect(() => families().filter(({ name }) => cluster.release.metrics.includes(name)));

  let release = cluster.release;
  let isTiming = release.metrics.includes(REQUEST_DURATION);
  return {
    isTiming: () => {
      if (release !== cluster.release) {
        release = cluster.release;
        isTiming = release.metrics.includes(REQUEST_DURATION);
      }
      return isTiming;
    },
    rangeRead: (isOk, durationMs) =>
      (isOk ? succeededRanges : ranges.at({ success: "false" })).observe(durationMs / 1000),
    requestEnded: (type, isOk, durationMs) => {
      let histogram = isOk ? succeededRequests.get(type) : undefined;
      if (!histogram) {
        histogram = requests.at({ success: String(isOk), type });
        if (isOk) succeededRequests.set(type, histogram);
      }
      histogram.observe(durationMs / 1000);
    },
    watchResponseSent: (events, durationMs) => {
      responses.observe(durationMs / 1000);
      if (events > 0) perEvent.observe(durationMs / 1000 / events);
    },
    watchControlSent: (durationMs) => control.observe(durationMs / 1000),
    watchProgressTicked: (durationMs) => progress.observe(durationMs / 1000),
  };
}

function knownPeers(cluster: Cluster): Family {
  const peer = (id: bigint, value: number) => ({ labels: { Local: hexId(cluster.localId), Remote: hexId(id) }, value });
  return {
    name: "etcd_network_known_peers",
    help: "1 for each current member, 0 for each removed one.",
    type: "gauge",
    samples: [...cluster.members().map(({ id }) => peer(id, 1)), ...cluster.removedIds().map((id) => peer(id, 0))],
  };
}

function featureStates({ release }: Cluster, { features }: Config): Family {
  return {
    name: "etcd_server_feature_enabled",
    help: "1 if the feature gate is on, otherwise 0.",
    type: "gauge",
    samples: features
      .filter(({ name }) => release.featureGates.includes(name))
      .map(({ name, stage, isEnabled }) => ({ labels: { name, stage }, value: isEnabled ? 1 : 0 })),
  };
}
