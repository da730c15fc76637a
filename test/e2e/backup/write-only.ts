/** What a save with credentials that may only write does on a real service. */
import { buffer } from "node:stream/consumers";
import * as s3 from "@aws-sdk/client-s3";
import { expect, vi } from "vitest";
import { SnapshotObject } from "../../../packages/backup/src/snapshot-object.ts";
import { type S3Service, s3Env } from "./s3-services.ts";

/** Two parts. */
const SNAPSHOT_BYTES = 9 * 2 ** 20;

/** Returns the warning or the error. Each byte of the snapshot is its revision. */
async function save(bucket: string, revision: number): Promise<string> {
  async function* content(): AsyncGenerator<Uint8Array> {
    yield Buffer.alloc(SNAPSHOT_BYTES, revision);
  }
  const said: unknown[] = [];
  const err = { isTerminal: false, write: (line: unknown) => void said.push(line) };
  const successor = { err, exitCode: 5, lineage: () => ({ memberIds: ["a"], revision, index: revision }) };

  const object = await SnapshotObject.at({ location: `s3://${bucket}/s.db` });
  await object.write(content(), successor, expect.fail).catch((error: unknown) => said.push(error));
  return said.join("");
}

/** @param login the variables of a user who may write to every bucket, and read none */
export async function checkWriteOnly({ client, port }: S3Service, login: Record<string, string>): Promise<void> {
  for (const [name, value] of Object.entries({ ...s3Env(port), ...login })) vi.stubEnv(name, value);
  const storedRevision = async (): Promise<number | undefined> => {
    const { Body } = await client.send(new s3.GetObjectCommand({ Bucket: "backups", Key: "s.db" }));
    return (await buffer(Body as AsyncIterable<Uint8Array>)).at(-1);
  };

  expect([await save("backups", 50), await storedRevision()]).toEqual(["", 50]);
  expect([await save("backups", 1), await storedRevision()]).toEqual([expect.stringContaining("never had a key"), 50]);
  expect([await save("backups", 60), await storedRevision()]).toEqual([expect.stringContaining("without a check"), 60]);

  const Bucket = "versioned";
  await client.send(new s3.CreateBucketCommand({ Bucket }));
  await client.send(new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: "Enabled" } }));
  expect([await save(Bucket, 50), await save(Bucket, 60)]).toEqual(["", ""]);
}
