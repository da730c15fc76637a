/** Records a stock etcd that comes from a snapshot, so that most of its keys are in no log. */
import fs from "node:fs";
import path from "node:path";
import { setTimeout } from "node:timers/promises";
import type { MemberConfig } from "../harness/cluster.ts";
import { must } from "../harness/processes.ts";
import { Random } from "../harness/traffic.ts";
import { type Recording, Session } from "./recordings.ts";
import { nowNs, type Write, writeUntil } from "./writes.ts";

const OLD_WRITERS = 10;
const OLD_WRITES = 2_000;
/** Each write of an idle member gets a commit of its own. */
const IDLE_PAUSE_MS = 50;

export interface Past {
  readonly bin: string;
  readonly snapshot: Buffer;
  readonly writes: readonly Write[];
}

export async function recordPast(bin: string, seed: number): Promise<Past> {
  await using session = await Session.open(1, { seed, bin });
  await session.start(0);
  const { writes } = session;
  const writer = {
    client: await session.client(),
    endpoint: () => session.endpoint(0),
    valueBytes: [100, 1_000, 5_000],
  };
  const write = (_: unknown, i: number) =>
    writeUntil(writes, () => writes.length >= OLD_WRITES, { ...writer, name: `old${i}`, random: new Random(seed + i) });
  await Promise.all(Array.from({ length: OLD_WRITERS }, write));
  await session.compactAndDefragment(0);
  const file = path.join(session.folder, "snapshot.db");
  await must("etcdctl", ["--endpoints", session.endpoint(0), "snapshot", "save", file], { bin });
  return { bin, snapshot: fs.readFileSync(file), writes };
}

async function compact(session: Session, kept: number): Promise<void> {
  const revision = Math.max(...session.writes.map((write) => write.revision ?? 1)) - kept;
  await (await session.client()).kv.compact(revision, { timeoutMs: 30_000 });
}

/** One round of each kind of traffic. */
export const LOADS = {
  async busy(session: Session) {
    await session.write(300);
    await Promise.all([session.write(100), compact(session, 100)]);
  },
  /** A few small keys are renewed, as on a control plane without work. */
  async idle(session: Session, random: Random) {
    const { writes } = session;
    const writer = { client: await session.client(), endpoint: () => session.endpoint(0), name: "w0", random };
    for (let i = 0; i < 30; i++) {
      const count = writes.length;
      await writeUntil(writes, () => writes.length > count, { ...writer, keys: 5, valueBytes: [400, 500, 800] });
      await setTimeout(IDLE_PAUSE_MS);
    }
    await compact(session, random.pick([0, 20]));
  },
};

export type Load = keyof typeof LOADS;

export async function recordLoad(
  { bin, snapshot, writes }: Past,
  { load, seed, cacheNs }: { readonly load: Load; readonly seed: number; readonly cacheNs: number },
): Promise<Recording> {
  await using session = await Session.open(1, { seed, bin, flags: load === "idle" ? ["--snapshot-count=20"] : [] });
  const { name, peerUrl, dataDir } = session.configs[0] as MemberConfig;
  const file = path.join(session.folder, "snapshot.db");
  fs.writeFileSync(file, snapshot);
  session.writes.push(...writes);
  const cluster = ["--name", name, "--initial-cluster", `${name}=${peerUrl}`, "--initial-advertise-peer-urls", peerUrl];
  await must("etcdutl", ["snapshot", "restore", file, "--data-dir", dataDir, ...cluster], { bin });
  await session.start(0);
  const [fromNs, random] = [nowNs() + cacheNs, new Random(seed)];
  for (let rounds = 0; rounds < 4; rounds += nowNs() > fromNs ? 1 : 0) await LOADS[load](session, random);
  return await session.finish({ fromNs });
}
