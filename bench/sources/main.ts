/** Prints one table row for each reading command. */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { findCompaction } from "@etcd-ts/sources";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { Member, must, ourBin, temporaryFolder } from "../../test/e2e/harness/processes.ts";
import { productionSnapshot } from "../../test/e2e/harness/production-snapshot.ts";
import { SecondClient } from "../../test/e2e/harness/second-client.ts";
import { costOf, cpuSecondsOf, type Line } from "./cost.ts";
import { appendDay } from "./day.ts";

const KEY = "/prod/pods/team-0/pods-0";
/** What a backup has missed: an hour of Kubernetes, in values of 2 kB. */
const MISSED = { revisions: 60_000, bytes: 2_000, writers: 32 };

interface Options {
  readonly peer?: string;
  readonly megabytes?: number;
  readonly data?: string;
  readonly parts?: string;
  readonly only?: string;
  readonly bin?: string;
}

/** Opens the page's Time view, and goes back to the oldest revision. */
async function showWholeTimeline(child: ChildProcess): Promise<void> {
  const url = String((await once(child.stdout!, "data"))[0]).trim();
  for (const from of [0, 1]) {
    const response = await fetch(`${url}api/timeline`, {
      method: "POST",
      body: JSON.stringify({ from, to: 0, moment: 0 }),
    });
    if (!response.ok) throw new Error(await response.text());
  }
}

export async function measure(options: Options): Promise<void> {
  const { megabytes = 100, parts = "cluster,stored,day,rescue,catch-up", only = "" } = options;
  if (!options.peer) throw new Error("--peer is required");
  const [peer, bin] = [path.resolve(options.peer), path.resolve(options.bin ?? ourBin)];
  using folder = temporaryFolder("bench-sources");
  const cwd = folder.path;
  const snapshot = await productionSnapshot(path.resolve(options.data ?? cwd), { bin: peer, bytes: megabytes * 1e6 });
  const dataDir = path.join(cwd, "member");
  await must("etcdutl", ["snapshot", "restore", snapshot, "--data-dir", dataDir], { bin: peer });
  // Without syncs, the second client waits only for the member's locks and for the CPU.
  const flags = ["--unsafe-no-fsync", "--log-level=error", "--quota-backend-bytes=8000000000"];
  await using member = await Member.start({ bin: peer, dataDir, flags });
  await using client = await connect({ endpoints: [member.endpoint] });
  const env = { ETCDCTL_ENDPOINTS: member.endpoint, XDG_STATE_HOME: cwd };
  fs.symlinkSync(snapshot, path.join(cwd, "SNAPSHOT"));
  const prepare = (line: string) => must("etcdctl", line.split(" "), { bin, cwd, env });

  /** A line that starts with `real` runs etcd's own tool. */
  const row = async (
    line: string,
    { isLive = false, note = "", ...rest }: Partial<Line> & { isLive?: boolean; note?: string } = {},
  ) => {
    const isReal = line.startsWith("real ");
    if (!isReal && !line.includes(only)) return;
    const [program = "", ...args] = line.replace(/^real /, "").split(" ");
    const words = [path.join(isReal ? peer : bin, program), ...args];
    const cpuSeconds = cpuSecondsOf(member.process.pid!);
    const second = isLive ? new SecondClient(client, { pauseMs: 10 }) : undefined;
    const cost = await costOf({ words, cwd, env, ...rest });
    const waits = await second?.stop();
    const memberSeconds = cpuSecondsOf(member.process.pid!) - cpuSeconds;
    const live = waits ? [waits.p99Ms.toFixed(0), waits.longestMs.toFixed(0), memberSeconds.toFixed(1)] : ["", "", ""];
    const sizes = [cost.memoryBytes, cost.temporaryBytes].map((bytes) => (bytes / 1e6).toFixed(0));
    console.log(`| \`${line}\`${note} | ${[cost.seconds.toFixed(1), ...live, ...sizes].join(" | ")} |`);
  };
  const live = (line: string, more: Partial<Line> & { note?: string } = {}) => row(line, { ...more, isLive: true });
  /** The second client costs the member CPU time too, so this compares an idle member. */
  const idleCpu = async (line: string, from: string): Promise<number> => {
    const before = cpuSecondsOf(member.process.pid!);
    const rounds = megabytes > 500 ? 1 : 5;
    for (let i = 0; i < rounds; i++)
      await costOf({ words: [path.join(from, "etcdctl"), ...line.split(" ")], cwd, env });
    return (cpuSecondsOf(member.process.pid!) - before) / rounds;
  };

  console.log(
    `database: ${(fs.statSync(snapshot).size / 1e6).toFixed(0)} MB; load average: ${os.loadavg()[0]!.toFixed(1)}`,
  );
  console.log(
    "| command | s | p99 ms | longest ms | member's CPU s | memory MB | temporary MB |\n|---|--:|--:|--:|--:|--:|--:|",
  );
  const { header } = await client.call(KV.methods.range, { key: Uint8Array.of(0) });
  const oldest = (await findCompaction(client, { known: undefined, latest: header!.revision }, {})) ?? 1;
  const getAll = "get --prefix / --command-timeout=5m";
  if (parts.includes("cluster")) {
    for (const line of ["real etcdctl snapshot save copy.db", "etcdctl snapshot save copy.db"]) {
      await live(line);
      fs.rmSync(path.join(cwd, "copy.db"), { force: true });
    }
    await live(`real etcdctl ${getAll}`);
    for (const line of [
      getAll,
      "get / --grep needle --command-timeout=5m",
      `${getAll} --sort-by=MODIFY --order=DESCEND --limit=10`,
      "ls / -r -l",
      "deletions",
      "export --rate=0",
      "space",
      "del --prefix / --dry-run",
    ]) {
      await live(`etcdctl ${line}`);
    }
    await live("etcdctl history /mistyped", { codes: [1] });
    await live("etcdctl history --prefix /prod/pods/ --deletions --limit=0");
    await live(`etcdctl revert --prefix /prod/pods/ --rev=${oldest} --dry-run`);
    await live("etcdctl ui", { drive: showWholeTimeline, note: ", the whole timeline" });
  }
  if (parts.includes("cpu") || parts.includes("cluster")) {
    const realSeconds = await idleCpu(getAll, peer);
    for (const line of [getAll, "get / --grep needle --command-timeout=5m", "export", "space"].filter((each) =>
      each.includes(only),
    )) {
      const seconds = await idleCpu(line, bin);
      const ratio = `${(seconds / realSeconds).toFixed(2)} times the ${realSeconds.toFixed(2)} s of etcd's get`;
      console.log(`| \`etcdctl ${line}\`, idle member | | | | ${seconds.toFixed(2)}: ${ratio} | | |`);
    }
  }
  if (parts.includes("stored")) {
    await prepare("backup run REPOSITORY --once");
    for (const source of ["SNAPSHOT", "REPOSITORY"]) {
      for (const line of [
        `get ${KEY}`,
        "ls /prod/ -l",
        `history ${KEY}`,
        "export",
        "space",
        `revert ${KEY} --dry-run`,
      ]) {
        await row(`etcdctl ${line} --from ${source}`);
      }
      await row(`etcdctl ui --from ${source}`, { drive: showWholeTimeline, note: ", the whole timeline" });
      await row(`etcdutl export ${source}`);
    }
  }
  if (parts.includes("day")) {
    const identity = await generateX25519Identity();
    fs.writeFileSync(path.join(cwd, "key.txt"), identity);
    await prepare(`backup run ENCRYPTED --once --recipient=${await identityToRecipient(identity)}`);
    const restore = async (note: string): Promise<void> => {
      await row("etcdutl snapshot restore ENCRYPTED --identity key.txt --data-dir d", { note });
      fs.rmSync(path.join(cwd, "d"), { recursive: true, force: true });
    };
    await restore(", the base alone");
    await appendDay(path.join(cwd, "ENCRYPTED"), identity);
    await restore(", with a day of changes");
    await row(`etcdctl get ${KEY} --from ENCRYPTED --identity key.txt`, { note: ", with a day of changes" });
  }
  if (parts.includes("rescue")) {
    const { header, deleted } = await client.kv.delete("/prod/pods/", { prefix: true });
    const note = `, ${deleted} keys`;
    await live("etcdctl deletions /prod/pods/", { note });
    await live(`etcdctl revert --deletion=${header!.revision} /prod/pods/`, { note });
  }
  if (parts.includes("catch-up")) {
    await prepare("backup run REPOSITORY --once");
    let left = MISSED.revisions;
    const write = async (): Promise<void> => {
      while (left-- > 0) await client.put(`/missed/${left % 1_000}`, Buffer.alloc(MISSED.bytes, "v"));
    };
    await Promise.all(Array.from({ length: MISSED.writers }, write));
    await live("real etcdctl snapshot save copy.db");
    fs.rmSync(path.join(cwd, "copy.db"));
    await live("etcdctl backup run REPOSITORY --once", { note: `, ${MISSED.revisions} revisions behind` });
  }
  console.log(`load average: ${os.loadavg()[0]!.toFixed(1)}`);
}
