/** Three members whose disks and links are slow but never fail. No lease may end, and no lock may have two holders. */
import { type Client, connect } from "@etcd-ts/client";
import { WriteLoad } from "./load.ts";
import { slowDisk, until } from "./processes.ts";
import type { ScenarioOptions } from "./scenarios.ts";
import { type Slot, TestCluster, threeOfOurs } from "./test-cluster.ts";

const TTL_SECONDS = 10;
const SESSIONS_PER_MEMBER = 100;
/** Added to each sync. Each member leads in turn. */
const DISK_DELAYS_MS: Readonly<Record<string, number>> = { m1: 100, m2: 30, m3: 0 };
/** Added to all that the leader sends. */
const LINK_DELAYS_MS = [0, 450, 50, 200];

/** Two contenders on each member, who increment a counter with nothing but the lock to protect it. */
function contend(clients: readonly Client[]) {
  const state = { turns: 0, holders: 0, isOver: false };
  const increment = async (client: Client): Promise<void> => {
    if (++state.holders > 1) throw new Error("the lock has two holders");
    const count = Number((await client.kv.get("counter")).kvs[0]?.version ?? 0);
    await client.put("counter", "");
    const after = (await client.kv.get("counter")).kvs[0]?.version;
    if (after !== count + 1) throw new Error(`the counter went from ${count} to ${after} under the lock`);
    state.holders--;
    state.turns++;
  };
  const loops = [...clients, ...clients].map(async (client) => {
    while (!state.isOver) await client.lock("contended", { ttlSeconds: TTL_SECONDS }).do(() => increment(client));
  });
  return { state, ended: Promise.all(loops) };
}

export async function slowLocks({ bins = threeOfOurs, rounds, print, ...options }: ScenarioOptions): Promise<void> {
  const env = async ({ name }: Slot) => slowDisk(DISK_DELAYS_MS[name] ?? 0);
  await using cluster = await TestCluster.start({ ...options.cluster, bins, hasProxies: true, env });
  const { slots, network } = cluster;
  const endpoints = slots.map(({ endpoint }) => endpoint);
  const clients = await Promise.all(endpoints.map((endpoint) => connect({ endpoints: endpoint })));
  try {
    const open = (client: Client) =>
      Array.from({ length: SESSIONS_PER_MEMBER }, () => client.session({ ttlSeconds: TTL_SECONDS }));
    const sessions = await Promise.all(clients.flatMap(open));
    await using load = await WriteLoad.start({ endpoints, workers: 3 });

    for (let round = 0; round < rounds; round++) {
      const leader = slots[round % slots.length] as Slot;
      const linkMs = LINK_DELAYS_MS[round % LINK_DELAYS_MS.length] as number;
      await cluster.moveLeader(leader);
      // Forwarded renewals name no sender.
      for (const to of [...slots.map(({ name }) => name), undefined]) network.delay(leader.name, to, linkMs);

      const { state, ended } = contend(clients);
      const dueMs = performance.now() + 3 * TTL_SECONDS * 1000;
      const isDecided = () => sessions.every(({ isLost, leaseState }) => isLost || leaseState.expiresAtMs > dueMs);
      await Promise.race([ended, until("each session has been renewed for two TTLs", isDecided)]);
      state.isOver = true;
      network.heal();
      await ended;
      await load.nextWrite();

      const alive = new Set((await (await cluster.client).lease.list()).leases.map(({ id }) => id));
      const lost = sessions.filter(({ isLost, leaseId }) => isLost || !alive.has(leaseId)).length;
      print?.(
        `leader's disk +${DISK_DELAYS_MS[leader.name]} ms, links +${linkMs} ms: ${state.turns} turns of the lock`,
      );
      if (lost > 0) throw new Error(`${lost} of ${sessions.length} sessions were lost`);
    }
  } finally {
    for (const client of clients) client.close();
  }
}
