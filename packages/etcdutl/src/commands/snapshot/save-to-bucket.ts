// `snapshot save s3://BUCKET/KEY`: a snapshot is not written from start to end, so it is built in TMPDIR first.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { type Place, SnapshotObject } from "@etcd-ts/backup";
import { report, warning } from "@etcd-ts/cli";
import { EndingHash } from "@etcd-ts/cli/operations";
import { DamagedFileError, type JobOptions } from "@etcd-ts/server/storage";
import type { Tool } from "../../context.ts";
import { CHUNK_BYTES } from "../../input/archive.ts";
import { placeOf } from "../../input/bucket.ts";
import { storedLineage } from "../../input/lineage.ts";
import { successorOf } from "./successor.ts";
import { temporaryFolderIn } from "../../temporary-place.ts";

async function* checkedContent(
  file: string,
  handle: fs.promises.FileHandle,
  { signal, onProgress }: JobOptions,
): AsyncGenerator<Uint8Array> {
  const check = new EndingHash();
  const totalBytes = (await handle.stat()).size;
  for await (const piece of handle.createReadStream({ highWaterMark: CHUNK_BYTES })) {
    signal?.throwIfAborted();
    check.update(piece);
    onProgress?.({ what: "uploading", doneBytes: check.size, totalBytes });
    yield piece;
  }
  if (check.result() !== "matches")
    throw new DamagedFileError(`${file} is damaged: its sha256 does not match its content`);
}

export async function saveToBucket<T>(
  tool: Tool,
  address: Place,
  job: JobOptions,
  save: (file: string, beforePublish: (part: string, fault: string | undefined) => Promise<void>) => Promise<T>,
): Promise<T> {
  const outage = { warn: (text: string): void => report(tool.io.err, warning(`${text}.`)) };
  const object = await SnapshotObject.at({ ...placeOf(tool, address), signal: job.signal, outage });
  using folder = temporaryFolderIn(os.tmpdir());
  const file = path.join(folder.path, "snapshot");
  let fault: string | undefined;
  const saved = await save(file, async (_, found) => {
    fault = found;
  });
  const successor = successorOf(tool, address, { database: file, fault });
  await using handle = await fs.promises.open(file);
  // The snapshot may be a decrypted one. Without a name, it is gone even if a long upload is ended by SIGKILL.
  fs.unlinkSync(file);
  await object.write(checkedContent(file, handle, job), successor, storedLineage(tool, address.s3Endpoint));
  return saved;
}
