// Rows for a new member that joins a cluster of one, and gets the leader's snapshot. It joins as a learner, because a
// second voter would cost the quorum, and the row would measure an election.
// @ts-check
import { generate as generateFor } from "./servers.mjs";

const VALUE_BYTES = 5000;
const SNAPSHOT_COUNT = 1000;
/** The leader keeps this many entries before its last snapshot, and would send those instead. */
const KEPT_ENTRIES = 5000;

/** @type {(size: string, bytes: number) => object} */
const row = (size, bytes) => ({
  title: `a new member joins with ${size}, until its first read`,
  unit: " ms",
  better: "less",
  flags: [`--snapshot-count=${SNAPSHOT_COUNT}`],
  async run(/** @type {import("./three.mjs").Run} */ { cluster, generate, quick }) {
    const fill = { kind: "fill", connections: 4, streams: 4 };
    await generate({ ...fill, keys: bytes / VALUE_BYTES / (quick ? 10 : 1), valueBytes: VALUE_BYTES, perTxn: 10 });
    await generate({ ...fill, streams: 50, prefix: "s/", keys: KEPT_ENTRIES + 2 * SNAPSHOT_COUNT, valueBytes: 1 });
    const startedAt = await cluster.addLearner();
    const job = { kind: "firstRead", endpoints: cluster.endpoints.slice(-1), serializable: true, pauseMs: 20 };
    const { atNs } = await generateFor(cluster.kind, job);
    return { ms: Number(BigInt(atNs) - startedAt) / 1e6 };
  },
  figure: (/** @type {{ ms: number }} */ { ms }) => ms,
});

export const joinRows = {
  "join-20mb": row("20 MB of values", 20e6),
  "join-1gb": row("1 GB of values", 1e9),
};
