import * as s3 from "@aws-sdk/client-s3";
import { afterEach, expect, it, vi } from "vitest";
import { SnapshotObject } from "./snapshot-object.ts";

afterEach(() => {
  vi.restoreAllMocks();
});

/** Writes to a stand-in for the service, which has an earlier object of the same size. No request leaves the process. */
async function write(completion: "works" | "fails" | "loses its answer", failure?: Error) {
  const state = { isPublished: false, isAborted: false };
  let Metadata: unknown;
  vi.spyOn(s3.S3Client.prototype, "send").mockImplementation(async (command: unknown) => {
    if (command instanceof s3.GetObjectCommand) throw Object.assign(new Error(), { name: "NoSuchKey" });
    if (command instanceof s3.ListObjectsV2Command) return { Contents: [{ Key: "s.db", Size: 1 }] };
    if (command instanceof s3.HeadObjectCommand) return state.isPublished ? { Metadata } : {};
    if (command instanceof s3.CreateMultipartUploadCommand) Metadata = command.input.Metadata;
    if (command instanceof s3.AbortMultipartUploadCommand) state.isAborted = true;
    if (command instanceof s3.CompleteMultipartUploadCommand) {
      state.isPublished = completion !== "fails";
      if (completion !== "works") throw new Error("connection reset");
    }
    return { ETag: "1" };
  });
  async function* content(): AsyncGenerator<Uint8Array> {
    yield Uint8Array.of(1);
    if (failure) throw failure;
  }
  const object = await SnapshotObject.at({ location: "s3://bucket/s.db", s3Endpoint: "http://127.0.0.1:1" });
  const error = await object.write(content()).catch((thrown: Error) => thrown.message);
  return { ...state, error };
}

it("a snapshot whose check fails at its end is not published, and leaves no upload", async () => {
  expect(await write("works", new Error("sha256"))).toEqual({ isPublished: false, isAborted: true, error: "sha256" });
});

it("an earlier object of the same size is not taken for the new snapshot", async () => {
  expect(await write("fails")).toMatchObject({ isAborted: true, error: expect.stringContaining("connection reset") });
});

it("a snapshot counts as saved if only the last answer was lost", async () => {
  expect(await write("loses its answer")).toEqual({ isPublished: true, isAborted: false, error: undefined });
});

it.each(["s3://bucket", "s3://bucket/folder/"])("%s is no address of a snapshot", async (location) => {
  await expect(SnapshotObject.at({ location })).rejects.toThrow("names no file");
});
