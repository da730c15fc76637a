// The copy of the snapshot from which a host builds its member.
import { createHash } from "node:crypto";
import fs from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { PassThrough } from "node:stream";
import { pipeline } from "node:stream/promises";
import { constants, createZstdCompress } from "node:zlib";
import { ERROR, ExitError, isBucketAddress, type Report, sentence, shellCommand } from "@etcd-ts/cli";
import { RECEIVE_ARGUMENT, SHA256_ARGUMENT } from "@etcd-ts/cli/operations";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { requireFreeSpace } from "../../../hosts/free-space.ts";
import { type Host, shell } from "../../../hosts/network.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import type { HostWithTools } from "../../../hosts/tools.ts";

export const WORK = "/var/lib/etcd-restore";
export const COPY = `${WORK}/snapshot`;
const PIECE_BYTES = 2 ** 20;

export interface Snapshot extends AsyncDisposable {
  readonly file: string;
  readonly bytes: number;
  readonly sha256: string;
  /** It stays open, because a nightly job may give its name to a new snapshot while the prompt waits. */
  readonly handle: FileHandle;
}

const piecesOf = (handle: FileHandle): AsyncIterable<Buffer> =>
  handle.createReadStream({ start: 0, highWaterMark: PIECE_BYTES, autoClose: false });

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
    await using opened = new AsyncDisposableStack();
    const handle = opened.use(await fs.promises.open(file));
    for await (const piece of piecesOf(handle)) hash.update(piece);
    opened.move();
    return { file, bytes: stats.size, sha256: hash.digest("hex"), handle, [Symbol.asyncDispose]: () => handle.close() };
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

/** An earlier run may have left it, or another address may lead to the same machine. */
async function hasCopy({ host, tools }: HostWithTools, { sha256 }: Snapshot): Promise<boolean> {
  const { code, stdout } = await host.run([...tools.etcdutl, SHA256_ARGUMENT, COPY]);
  return code === 0 && stdout === sha256;
}

/** Returns whether the host lacks the copy. @throws HostError if it has no room for that */
export async function requireRoomForCopy(at: HostWithTools, snapshot: Snapshot): Promise<boolean> {
  if (await hasCopy(at, snapshot)) return false;
  await at.host.must(["rm", "-f", COPY], `cannot remove ${COPY}`);
  await requireFreeSpace(at.host, WORK, { title: "the snapshot's copy", bytes: snapshot.bytes });
  return true;
}

/** Reads and compresses the file once for all hosts, so the slowest one sets the pace. zstd's checksum guards the transfer. */
async function send(all: readonly HostWithTools[], { file, handle, sha256 }: Snapshot): Promise<void> {
  const params = { [constants.ZSTD_c_compressionLevel]: 1, [constants.ZSTD_c_checksumFlag]: 1 };
  const compressed = createZstdCompress({ chunkSize: PIECE_BYTES, params });
  const inputs = new Map(all.map((at) => [at, compressed.setMaxListeners(0).pipe(new PassThrough())]));
  const hash = createHash("sha256");
  async function* hashed(): AsyncIterable<Buffer> {
    for await (const piece of piecesOf(handle)) {
      hash.update(piece);
      yield piece;
    }
  }
  let readError: unknown;
  pipeline(hashed, compressed).catch((error: unknown) => {
    readError = error;
    for (const input of inputs.values()) input.end();
  });

  await onAll([...inputs], ([{ host, tools }, input]) =>
    host.must([...tools.etcdutl, RECEIVE_ARGUMENT, COPY], `cannot store ${file}`, input).finally(() => input.destroy()),
  ).finally(() => {
    if (readError) throw new HostError(`cannot read ${file}: ${errnoText(readError)}`);
    compressed.destroy();
  });
  if (hash.digest("hex") !== sha256)
    throw new HostError(`${file} has changed since this command began`, sentence("Repeat this command."));
}

/** Two addresses may lead to one machine, and so to one file. So it returns only when all copies are written. */
export async function copyToAll(
  all: readonly HostWithTools[],
  snapshot: Snapshot,
  say: (line: Report) => void,
): Promise<void> {
  const lackCopies = await onAll(all, (at) => requireRoomForCopy(at, snapshot));
  const lacking = all.filter((_, i) => lackCopies[i]);
  if (lacking.length === 0) return;

  for (const { host } of lacking) say(sentence(`Copying ${snapshot.file} to ${host.address}`));
  await send(lacking, snapshot);
}

/** A copy has all secrets of the cluster, and a killed run may have left their keys beside it. Returns whether it is gone. */
export const removeCopy = (host: Host): Promise<boolean> =>
  host.uninterrupted
    .succeeds(shell('rm -f "$1" "$2"/encryption-* && { rmdir "$2" 2>/dev/null || true; }', COPY, WORK))
    .catch(() => false);
