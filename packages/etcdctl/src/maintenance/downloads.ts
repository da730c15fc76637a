// Waits until a member has sent its snapshots. etcd blocks all requests from the start of a defragmentation, and cannot
// end it before its snapshots have been read.
import { setTimeout as delay } from "node:timers/promises";
import { type Io, report, terminalText, warning } from "@etcd-ts/cli";
import { alarmsIn } from "../members/alarms.ts";
import { isOwnServer, mayMissCalls } from "../members/member-metrics.ts";
import type { Metrics } from "../members/metrics.ts";
import { refreshSizes, whileBusy } from "./idle.ts";
import type { MaintainedCluster } from "./plan.ts";
import type { Answering } from "./survey.ts";
import { judgeReadings, type Reading, readingOf } from "./open-reads.ts";

/** Each reading adds two entries to the raft log, so a long wait takes them slowly. */
const READING_PAUSE_MS = 750;

type Cluster = Pick<MaintainedCluster, "connected" | "metrics">;

interface WaitOptions {
  readonly io: Pick<Io, "err" | "now">;
  readonly log: (line: string) => void;
}

function countsSnapshot(page: Metrics): boolean {
  const calls = (name: string): number => page.value(name, { grpc_method: "Snapshot" }) ?? 0;
  const toPeers = page.value("etcd_network_snapshot_send_inflights_total") ?? 0;
  return toPeers > 0 || calls("grpc_server_started_total") > calls("grpc_server_handled_total");
}

export async function untilSnapshotsEnd(cluster: Cluster, voter: Answering, { io, log }: WaitOptions): Promise<void> {
  const name = terminalText(voter.endpoint);
  const canCommit = !alarmsIn([voter.status]).some(({ alarm }) => alarm === "CORRUPT");
  const readings: Reading[] = [];

  const isSending = async (): Promise<boolean> => {
    const page = await cluster.metrics.read(voter);
    // A member of etcd-ts defragments beside its snapshots.
    if (!page || isOwnServer(page)) return false;
    if (countsSnapshot(page)) return true;
    if (!mayMissCalls(page) || !canCommit) return false;

    if (readings.length > 0) await delay(READING_PAUSE_MS);
    for (;;) {
      // etcd counts its transactions only when it commits.
      await refreshSizes(cluster.connected, voter.endpoint);
      readings.push(readingOf(await cluster.metrics.read(voter), io.now()));
      const verdict = judgeReadings(readings);
      if (verdict === "unknown")
        report(io.err, warning(`the metrics of ${name} do not tell whether it is sending a snapshot.`));
      if (verdict !== "read again") return verdict === "sending";
    }
  };
  await whileBusy(`${name} is still sending a snapshot`, isSending, () =>
    log(`${name}: waiting until it has sent a snapshot`),
  );
}
