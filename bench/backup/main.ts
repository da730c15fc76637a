/** Measures `etcdctl backup run` beside a loaded member, and the replay of its changes. */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Client, connect, putOp } from "@etcd-ts/client";
import { Backup, storedRevision, tools } from "../../test/e2e/backup/harness.ts";
import { cleanEnvironment, Member, must, ourBin, temporaryFolder, until } from "../../test/e2e/harness/processes.ts";

const WRITES_PER_SECOND = 5_000;
const LOAD_SECONDS = 20;
const KEYS = 10_000;
const VALUE_BYTES = 256;
const PUTS_PER_TXN = 10;
const DELETIONS = [
  { keys: 100_000, keyBytes: 100, valueBytes: 2000 },
  { keys: 100_000, keyBytes: 2000, valueBytes: 1 },
  { keys: 1_000_000, keyBytes: 100, valueBytes: 1 },
];

type Deletion = (typeof DELETIONS)[number];

const keyOf = (n: number): string => `/bench/${n % KEYS}`;
const value = (): string => randomBytes(VALUE_BYTES / 2).toString("hex");
const print = (row: string, figure: string): void => console.log(`| ${row} | ${figure} |`);

/** Returns 0 once the process has ended. */
function peakMegabytes(pid: number | undefined): number {
  try {
    return Math.round(Number(/VmHWM:\s+(\d+)/.exec(fs.readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? 0) / 1000);
  } catch {
    return 0;
  }
}

async function timed(program: string, args: readonly string[]): Promise<{ seconds: number; megabytes: number }> {
  const startMs = performance.now();
  const child = spawn(program, args, { stdio: "ignore", env: cleanEnvironment({}) });
  let megabytes = 0;
  const timer = setInterval(() => {
    megabytes = Math.max(megabytes, peakMegabytes(child.pid));
  }, 20);
  const [code] = await once(child, "exit");
  clearInterval(timer);
  if (code !== 0) throw new Error(`${program} ${args.join(" ")} ended with ${code}`);
  return { seconds: (performance.now() - startMs) / 1000, megabytes };
}

/** Writes at a fixed rate, and times how long some of the writes take from their answer to the repository. */
async function steadyLoad(client: Client, repository: string, backup: Backup): Promise<void> {
  const delays: Promise<number>[] = [];
  const writes: Promise<unknown>[] = [];
  const durableAfter = async (revision: number): Promise<number> => {
    const answeredMs = performance.now();
    while (storedRevision(repository) < revision) await sleep(20);
    return performance.now() - answeredMs;
  };
  const startMs = performance.now();
  for (let n = 0; n < WRITES_PER_SECOND * LOAD_SECONDS; n++) {
    if (n > ((performance.now() - startMs) / 1000) * WRITES_PER_SECOND) await sleep(5);
    if (n % 500 === 0) await writes[n - 500];
    writes.push(client.put(keyOf(n), value()));
    if (n % 1_700 === 0) delays.push(client.put("/probe", "").then(({ modRevision }) => durableAfter(modRevision)));
  }
  await Promise.all(writes);
  const rate = Math.round(writes.length / ((performance.now() - startMs) / 1000));
  const sorted = (await Promise.all(delays)).sort((a, b) => a - b).map((ms) => (ms / 1000).toFixed(2));
  print(
    `until a change is durable, at ${rate} puts/s`,
    `median ${sorted[sorted.length >> 1]} s, longest ${sorted.at(-1)} s`,
  );
  print("peak memory of the backup meanwhile", `${peakMegabytes(backup.process.pid)} MB`);
}

async function write(client: Client, changes: number): Promise<number> {
  let n = 0;
  const writer = async (): Promise<void> => {
    while (n < changes)
      await client.kv
        .txn()
        .then(...Array.from({ length: PUTS_PER_TXN }, () => putOp(keyOf(n++), value())))
        .commit();
  };
  await Promise.all(Array.from({ length: 50 }, writer));
  return (await client.kv.get("k")).header!.revision;
}

/** Deletes keys with one request, and times how long the repository takes to have that. */
async function largeDeletion(folder: string, bin: string, { keys, keyBytes, valueBytes }: Deletion): Promise<void> {
  const repository = path.join(folder, "repository");
  await using member = await Member.start({ dataDir: path.join(folder, "data"), bin, flags: ["--max-txn-ops=5000"] });
  await using client = await connect({ endpoints: member.endpoint });
  const perTxn = Math.min(5000, Math.floor(1e6 / (keyBytes + valueBytes)));
  for (let n = 0; n < keys;) {
    const put = () => putOp(`/many/${n++}/`.padEnd(keyBytes, "k"), "v".repeat(valueBytes));
    await client.kv
      .txn()
      .then(...Array.from({ length: Math.min(perTxn, keys - n) }, put))
      .commit();
  }
  await using backup = new Backup([repository, "--endpoints", member.endpoint]);
  await backup.logs("saved the base");
  const revisionNow = async (): Promise<number> => (await client.kv.get("k")).header!.revision;
  const revision = (await revisionNow()) + 1;
  // etcd gives up waiting for a deletion after 7 s, and completes it all the same.
  await client.kv.delete("/many/", { prefix: true }).catch(() => {});
  await until("the deletion is applied", async () => (await revisionNow()) === revision);
  const answeredMs = performance.now();
  await until("the deletion is stored", () => storedRevision(repository) >= revision);
  print(
    `until a deletion of ${keys.toLocaleString("en")} keys of ${keyBytes} bytes, with values of ${valueBytes}, is durable`,
    `${((performance.now() - answeredMs) / 1000).toFixed(1)} s, ${peakMegabytes(backup.process.pid)} MB`,
  );
}

/** @param peer folder of the real etcd, which then is the member, and whose restore of a snapshot is the yardstick */
export async function measure(peer: string | undefined): Promise<void> {
  using folder = temporaryFolder("bench");
  const inFolder = (name: string): string => path.join(folder.path, name);
  for (const deletion of DELETIONS) {
    using own = temporaryFolder("bench");
    await largeDeletion(own.path, peer ?? ourBin, deletion);
  }
  for (const changes of [0, 100_000, 1_000_000]) {
    const repository = inFolder(`repository-${changes}`);
    await using member = await Member.start({ dataDir: inFolder(`data-${changes}`), bin: peer ?? ourBin });
    await using client = await connect({ endpoints: member.endpoint });
    await using backup = new Backup([repository, "--endpoints", member.endpoint]);
    await backup.logs("saved the base");
    if (changes === 0) {
      await steadyLoad(client, repository, backup);
      continue;
    }
    const revision = await write(client, changes);
    await until("the backup is up to date", () => storedRevision(repository) >= revision);
    await backup.end("SIGTERM");
    await must("etcdctl", ["--endpoints", member.endpoint, "snapshot", "save", inFolder("same.db")]);
    await member.kill();
    const restore = (bin: string, source: string, into: string) =>
      timed(path.join(bin, "etcdutl"), ["snapshot", "restore", source, "--data-dir", inFolder(`${into}-${changes}`)]);
    const { seconds, megabytes } = await restore(tools, repository, "replayed");
    const yardstick = peer && (await restore(peer, inFolder("same.db"), "copied"));
    const ratio = yardstick
      ? `; ${(seconds / yardstick.seconds).toFixed(1)} times etcd's restore of the same snapshot`
      : "";
    print(`restore of ${changes.toLocaleString("en")} changes`, `${seconds.toFixed(1)} s, ${megabytes} MB${ratio}`);
  }
}
