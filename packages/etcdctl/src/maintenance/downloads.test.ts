import { expect, test } from "vitest";
import { Metrics } from "../members/metrics.ts";
import { untilSnapshotsEnd } from "./downloads.ts";
import type { MaintainedCluster } from "./plan.ts";
import type { Answering } from "./survey.ts";

interface Member {
  readonly version: string;
  /** It has a second read transaction until this commit. */
  readonly holdsUntil: number;
  readonly isAlwaysReading?: boolean;
  readonly skipsSyncs?: boolean;
  /** The number of transactions until then. */
  readonly held?: number;
}

/** Each commit takes a second. */
async function waitFor({ version, holdsUntil, isAlwaysReading, skipsSyncs, held = 2 }: Member) {
  let commits = 0;
  const read = async (): Promise<Metrics> => {
    const lines = [
      `etcd_server_version{server_version="${version}"} 1`,
      `etcd_mvcc_db_open_read_transactions ${commits > 0 && commits < holdsUntil ? held : 1}`,
      `etcd_disk_wal_fsync_duration_seconds_sum ${skipsSyncs ? 0 : commits / 1000}`,
      `etcd_server_range_duration_seconds_sum ${isAlwaysReading ? 3 * commits : 0}`,
    ];
    return new Metrics(lines.join("\n"));
  };
  const cluster = {
    connected: { client: { call: async () => commits++ } },
    metrics: { read },
  } as unknown as MaintainedCluster;
  const voter = { endpoint: "a", status: { errors: [] } } as unknown as Answering;

  const said: unknown[] = [];
  const log = (line: unknown): void => void said.push(line);
  await untilSnapshotsEnd(cluster, voter, {
    io: { err: { write: log, isTerminal: false }, now: () => 1000 * commits },
    log,
  });
  return { commits, said };
}

test.each([{}, { skipsSyncs: true, held: 3 }])(
  "untilSnapshotsEnd() waits for a download that etcd 3.6.5 does not count: %j",
  async (disk) => {
    expect(await waitFor({ version: "3.6.5", holdsUntil: 42, ...disk })).toEqual({
      commits: 42,
      said: ["a: waiting until it has sent a snapshot"],
    });
  },
);

test("untilSnapshotsEnd() does not take a list for a download", async () => {
  expect(await waitFor({ version: "3.6.0", holdsUntil: 6 })).toEqual({ commits: 6, said: [] });
});

test.each([{ isAlwaysReading: true }, { skipsSyncs: true }])(
  "untilSnapshotsEnd() warns, and does not wait, if the readings prove nothing: %j",
  async (load) => {
    const { said } = await waitFor({ version: "3.6.5", holdsUntil: 50, ...load });
    expect(said).toEqual([expect.stringContaining("do not tell whether it is sending a snapshot")]);
  },
);

test.each(["3.5.5", "3.6.6", "3.6.14", "3.7.1"])(
  "untilSnapshotsEnd() trusts the counters of etcd %s",
  async (version) => {
    expect(await waitFor({ version, holdsUntil: 42 })).toEqual({ commits: 0, said: [] });
  },
);
