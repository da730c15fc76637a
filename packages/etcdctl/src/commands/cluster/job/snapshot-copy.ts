// Each host gets a copy of the snapshot. While the cluster is half restored, each also keeps the plan.
import { createHash } from "node:crypto";
import fs from "node:fs";
import { PassThrough } from "node:stream";
import { pipeline } from "node:stream/promises";
import { constants, createZstdCompress } from "node:zlib";
import { ERROR, ExitError, isBucketAddress, type Report, sentence, shellCommand } from "@etcd-ts/cli";
import { type PlanAnswer, RECEIVE_ARGUMENT, SHA256_ARGUMENT } from "@etcd-ts/cli/operations";
import { errnoText } from "@etcd-ts/formats/go/errno";
import type { SavedHostFacts } from "../../../hosts/examine.ts";
import { answerOf } from "../../../hosts/execute.ts";
import { requireFreeSpace } from "../../../hosts/free-space.ts";
import { type Host, shell } from "../../../hosts/network.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import type { HostWithTools } from "../../../hosts/tools.ts";

export const WORK = "/var/lib/etcd-restore";
export const COPY = `${WORK}/snapshot`;
export const PLAN = `${WORK}/plan.json`;
const PIECE_BYTES = 2 ** 20;

export interface Snapshot {
  readonly file: string;
  readonly bytes: number;
  readonly sha256: string;
}

/** The units of one host that a restore has stopped. */
export interface StoppedUnits extends SavedHostFacts {
  readonly member: string;
  /** Started again with etcd. */
  readonly restarted: readonly string[];
  /** Left for the operator to start. */
  readonly held: readonly string[];
}

/** The plan of an unfinished restore. Without it, a repeated run would discard the writes that a restored majority has accepted. */
export interface SavedPlan {
  /** A plan belongs to one snapshot and one set of flags. */
  readonly key: string;
  readonly since: string;
  readonly plan: PlanAnswer;
  /** A repeated run would find them stopped, and take that for their usual state. */
  readonly units: readonly StoppedUnits[];
}

export async function readSnapshot(file: string): Promise<Snapshot> {
  const hash = createHash("sha256");
  try {
    const stats = isBucketAddress(file) ? undefined : fs.statSync(file);
    if (!stats?.isFile()) {
      // That command replaces its output, which may be the last good snapshot.
      let output = "restore.db";
      for (let n = 2; fs.existsSync(output); n++) output = `restore-${n}.db`;
      const advice = shellCommand(["etcdutl", "snapshot", "save", output, "--from", file]);
      const text = `${file} is not a snapshot file. If it is a backup repository or in a bucket, write a file from it first`;
      throw new ExitError(ERROR, text, { advice });
    }
    await pipeline(fs.createReadStream(file, { highWaterMark: PIECE_BYTES }), hash);
    return { file, bytes: stats.size, sha256: hash.digest("hex") };
  } catch (error) {
    throw error instanceof ExitError ? error : new ExitError(ERROR, `cannot read ${file}: ${errnoText(error)}`);
  }
}

/** @throws HostError if this machine is the host, and the snapshot is the copy that the restore deletes */
export async function refuseOwnCopy(host: Host, { file }: Snapshot): Promise<void> {
  const { dev, ino, size } = fs.statSync(file, { bigint: true });
  const { stdout } = await host.run(["stat", "-c", "%d %i %s", COPY]);
  if (stdout.trim() === `${dev} ${ino} ${size}`)
    throw new HostError(`this command deletes ${COPY} when it ends: copy that file elsewhere first`);
}

/** Returns undefined if the host has no copy. Its tools remember the result, and do not hash that file again. */
export async function sha256OfCopy({ host, tools }: HostWithTools): Promise<string | undefined> {
  const { code, stdout } = await host.run([...tools.etcdutl, SHA256_ARGUMENT, COPY]);
  return code === 0 ? stdout : undefined;
}

export const hasCopy = async (at: HostWithTools, { sha256 }: Snapshot): Promise<boolean> =>
  (await sha256OfCopy(at)) === sha256;

/** Reads and compresses the file once for all hosts, so the slowest one sets the pace. */
async function send(all: readonly HostWithTools[], { file }: Snapshot): Promise<void> {
  const compressed = createZstdCompress({ chunkSize: PIECE_BYTES, params: { [constants.ZSTD_c_compressionLevel]: 1 } });
  const inputs = new Map(all.map((at) => [at, compressed.setMaxListeners(0).pipe(new PassThrough())]));
  let readError: unknown;
  pipeline(fs.createReadStream(file, { highWaterMark: PIECE_BYTES }), compressed).catch((error: unknown) => {
    readError = error;
    for (const input of inputs.values()) input.end();
  });

  await onAll([...inputs], ([{ host, tools }, input]) =>
    host.must([...tools.etcdutl, RECEIVE_ARGUMENT, COPY], `cannot store ${file}`, input).finally(() => input.destroy()),
  ).finally(() => {
    if (readError) throw new HostError(`cannot read ${file}: ${errnoText(readError)}`);
    compressed.destroy();
  });
}

/** Two addresses may lead to one machine, and so to one file. So no copy is verified before all are written. */
export async function copyToAll(
  all: readonly HostWithTools[],
  snapshot: Snapshot,
  say: (line: Report) => void,
): Promise<void> {
  const { file, bytes } = snapshot;
  const haveCopies = await onAll(all, (at) => hasCopy(at, snapshot));
  const lacking = all.filter((_, i) => !haveCopies[i]);
  if (lacking.length === 0) return;

  await onAll(lacking, async ({ host }) => {
    await host.must(["rm", "-f", COPY], `cannot remove ${COPY}`);
    await requireFreeSpace(host, WORK, { title: "the snapshot's copy", bytes });
  });
  for (const { host } of lacking) say(sentence(`Copying ${file} to ${host.address}`));
  await send(lacking, snapshot);
  await onAll(lacking, async (at) => {
    if (await hasCopy(at, snapshot)) return;
    throw new HostError(`the copy in ${at.host.address}:${WORK} differs from ${file}`);
  });
}

/** A copy has all secrets of the cluster. Returns whether it is gone. */
export const removeCopy = (host: Host): Promise<boolean> =>
  host.uninterrupted
    .succeeds(shell('rm -f "$1" && { rmdir "$2" 2>/dev/null || true; }', COPY, WORK))
    .catch(() => false);

export async function readPlan(host: Host): Promise<SavedPlan | undefined> {
  const result = await host.run(["cat", PLAN]);
  if (result.code !== 0) return undefined;
  const kept = answerOf<Partial<SavedPlan> | null>(result);
  if (kept?.plan?.anyMachine && kept.units) return kept as SavedPlan;
  throw new HostError(
    `${host.address}:${PLAN} is not the plan of a restore`,
    sentence("For a new restore of all members, delete that file, and repeat this command."),
  );
}

/** Returns the hosts' plans, the newest first. */
export const readPlans = async (hosts: readonly Host[]): Promise<SavedPlan[]> =>
  (await onAll(hosts, readPlan)).flatMap((each) => each ?? []).sort((a, b) => b.since.localeCompare(a.since));

/** Neither a lost connection nor a power cut leaves half a file. */
export async function saveState(host: Host, file: string, state: object): Promise<void> {
  const program = `mkdir -pm 700 "$2" && printf '%s\\n' "$3" >"$1.new" && sync "$1.new" && mv "$1.new" "$1" && sync "$2"`;
  await host.must(shell(program, file, WORK, JSON.stringify(state)), `cannot write ${file}`);
}

export async function removeState(host: Host, file = PLAN): Promise<void> {
  await host.must(["rm", "-f", file, `${file}.new`], `cannot remove ${file}`);
}
