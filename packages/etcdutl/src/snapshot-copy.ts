// Stores and verifies the copy of a snapshot that `etcdctl cluster restore` sends to a host.
import fs from "node:fs";
import { pipeline } from "node:stream/promises";
import { createZstdDecompress } from "node:zlib";
import { ERROR, SUCCESS } from "@etcd-ts/cli";
import { RECEIVE_ARGUMENT } from "@etcd-ts/cli/operations";
import { offlineErrorText, SnapshotFacts } from "@etcd-ts/server/storage";
import type { ToolIo } from "./context.ts";

const PIECE_BYTES = 2 ** 20;

/** Only root may read the file, because it has all secrets of the cluster. */
const receive = (io: ToolIo, file: string): Promise<void> =>
  pipeline(
    io.input.pieces(),
    createZstdDecompress({ chunkSize: PIECE_BYTES }),
    fs.createWriteStream(file, { mode: 0o600, highWaterMark: 4 * PIECE_BYTES }),
  );

export async function answerAboutCopy(io: ToolIo): Promise<number> {
  const [argument, file = ""] = io.argv;
  try {
    if (argument === RECEIVE_ARGUMENT) await receive(io, file);
    else io.out.write((io.snapshotFacts ?? new SnapshotFacts()).sha256(file));
    return SUCCESS;
  } catch (error) {
    io.err.write(`Error: ${offlineErrorText(error)}\n`);
    return ERROR;
  }
}
