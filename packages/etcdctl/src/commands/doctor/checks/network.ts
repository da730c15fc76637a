import { hexId } from "@etcd-ts/cli";
import { addressOf } from "../../../diagnose.ts";
import { type Examination, timing } from "../measurements.ts";
import type { Finding } from "../finding.ts";
import { judge, formatTiming } from "./durations.ts";

export const ROUND_TRIP = "etcd_network_peer_round_trip_time_seconds";
/**
 * etcd recommends a heartbeat interval of about one round trip, and an election timeout of ten. The default interval is
 * 100 ms.
 */
const LIMITS = { noticeMs: 50, problemMs: 100, stallMs: 500 };

/** Finds slow links between members. */
export const checkNetwork = ({ members, intervalMs }: Examination): readonly Finding[] =>
  members.flatMap((from) =>
    members.flatMap((to): Finding[] => {
      const time = to.id === undefined ? undefined : timing(from, ROUND_TRIP, { To: hexId(to.id) });
      const severity = time && judge(time, LIMITS);
      if (!time || !severity) return [];
      const text = `round trip to ${to.name} takes ${formatTiming(time, intervalMs)}`;
      // etcd 3.5 measures round trips every 30 s, so a short interval may contain no measurement.
      const next = time.isRecent
        ? { next: `ping -c 10 ${addressOf(to.peerUrls[0] ?? to.name, undefined).host}`, nextOn: from.name }
        : { next: "etcdctl doctor --interval 35s" };
      return [{ step: "network", severity, member: from.name, text, source: `metrics page: ${ROUND_TRIP}`, ...next }];
    }),
  );
