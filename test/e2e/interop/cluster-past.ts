/** The events that a cluster in production has been through, and that leave traces in its files. */
import fs from "node:fs";
import path from "node:path";
import { expect } from "vitest";
import { until } from "../harness/processes.ts";
import type { Running, SecureCluster } from "./secure-cluster.ts";

/** Without this flag, members refuse a change of the cluster until they have been connected for five seconds. */
export const FAST_CHANGES = ["--strict-reconfig-check=false"];
const WRITERS = 4;
const WRITES_PER_PHASE = 40;
/** A write that was forwarded to the lost leader gets no answer. */
const WRITE_LIMIT_MS = 500;

/** Returns the index of the leader, and the IDs of all members. */
function statusOf({ ctl }: SecureCluster): Promise<{ leader: number; ids: string[] }> {
  return until("a member leads", async () => {
    const rows = (await ctl("endpoint status")).trim().split("\n");
    const cells = rows.map((row) => row.split(", "));
    const leader = cells.findIndex((row) => row[4] === "true");
    return leader >= 0 && { leader, ids: cells.map(([, id]) => `${id}`) };
  });
}

/** Replaces a follower by a new member of the same name, which gets its data from the leader. */
export async function replaceMember(cluster: SecureCluster, members: Running, round: string): Promise<void> {
  const { leader, ids } = await statusOf(cluster);
  const index = (leader + 1) % ids.length;
  const others = cluster.urls.filter((_, i) => i !== index);
  const replace = async () => {
    await cluster.ctl(`member remove ${ids[index]}`, others);
    fs.rmSync(path.join(cluster.cwd, `${round}-${index}`), { recursive: true });
    await cluster.ctl(`member add ${cluster.names[index]} --peer-urls=${cluster.peers[index]}`, others);
    // The new member asks either of them for the list. A read waits until that one has applied the change.
    for (const url of others) await cluster.ctl("get /written", [url]);
  };
  await members.restart(index, replace, { flags: ["--initial-cluster-state=existing"] });
}

/** Kills the leader under writes, and starts it again once its successor takes writes. None of them may be lost. */
export async function loseLeader(cluster: SecureCluster, members: Running): Promise<void> {
  const { leader } = await statusOf(cluster);
  await using client = await cluster.connect();
  const acknowledged: string[] = [];
  let isWriting = true;
  const write = async (_: unknown, writer: number): Promise<void> => {
    // The limit doubles, so that a slow machine gets its writes through too.
    for (let count = 0, timeoutMs = WRITE_LIMIT_MS; isWriting; count++) {
      const key = `/under-load/${writer}/${count}`;
      try {
        await client.put(key, "yes", { timeoutMs });
        acknowledged.push(key);
      } catch {
        timeoutMs = Math.min(2 * timeoutMs, 16 * WRITE_LIMIT_MS);
      }
    }
  };
  const untilMoreWrites = async (): Promise<void> => {
    const wanted = acknowledged.length + WRITES_PER_PHASE;
    await until("the cluster takes writes", () => acknowledged.length >= wanted);
  };
  const writers = Promise.all(Array.from({ length: WRITERS }, write));
  const stopWriting = () => {
    isWriting = false;
    return writers;
  };
  try {
    await untilMoreWrites();
    await members.restart(leader, () => untilMoreWrites().then(stopWriting), { end: "kill" });
  } finally {
    await stopWriting();
  }
  const served = await cluster.ctl("get --prefix /under-load/ --keys-only", [`${cluster.urls[leader]}`]);
  expect(served.split("\n")).toEqual(expect.arrayContaining(acknowledged));
}
