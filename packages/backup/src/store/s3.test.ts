import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { beforeEach, expect, it } from "vitest";
import { type FakeBucket, refusal } from "../testing/bucket.ts";
import { stageBucket } from "../testing/stage.ts";
import type { RequestOptions } from "./s3-connection.ts";
import { S3Store } from "./s3.ts";

const CONTENT = "0123456789";

let bucket: FakeBucket;
beforeEach(async () => {
  bucket = await stageBucket();
  bucket.objects.set("etcd/a", Buffer.from(CONTENT));
});

const open = (options?: RequestOptions): S3Store => new S3Store("s3://bucket/etcd", "", options);
const read = async (store: S3Store): Promise<string> => text((await store.read("a")) ?? Readable.from([]));

it("a store lists and removes only within its folder, and creates an object only once", async () => {
  const store = open();
  bucket.objects.set("etcd-other/b", Buffer.from("x")).set("b", Buffer.from("x"));
  for (const [name, isNew] of [
    ["a", false],
    ["b", true],
    ["c", true],
    ["a", false],
  ] as const)
    expect(await store.create(name, Buffer.from(name))).toBe(isNew);
  expect((await store.list()).map(({ name, bytes }) => `${name} ${bytes}`)).toEqual(["a 10", "b 1", "c 1"]);
  await store.remove(["b", "c"]);
  expect([...bucket.objects.keys()]).toEqual(["etcd/a", "etcd-other/b", "b"]);
});

it("a store does not take the status 200 for a write, a whole listing or a removal", async () => {
  const body = `<Result><IsTruncated>true</IsTruncated>${refusal(403, "AccessDenied").body}<Other/></Result>`;
  bucket.fault = ({ action }) => action !== "get" && { body };
  await expect(open().write("a", Buffer.from(`${CONTENT}!`))).rejects.toThrow("does not have the object");
  await expect(open().list()).rejects.toThrow("has cut off the listing");
  await expect(open().remove(["a"])).rejects.toThrow("cannot remove");
});

it("an upload to a repository counts only once a listing shows its size", async () => {
  const answers = [{ body: "<Result><ETag>1</ETag></Result>" }];
  bucket.fault = ({ action }) => action === "complete" && answers.pop();
  await open().write("a", Readable.from([Buffer.from("new")]));
  expect(await read(open())).toBe("new");
});

it.each([true, false])("a broken download is continued; the service obeys the range: %s", async (obeysRange) => {
  bucket.fault = ({ headers }) => {
    if (!obeysRange) delete headers.range;
    return bucket.requests.length < 3 && "broken";
  };
  expect(await read(open())).toBe(CONTENT);
});

it("a broken download is not continued with a newer object", async () => {
  bucket.fault = () => (bucket.requests.length === 1 ? "broken" : void bucket.objects.set("etcd/a", Buffer.alloc(10)));
  await expect(read(open())).rejects.toThrow("it was replaced during the download");
});

it("with a time of grace, requests go on after the signal until the service is silent", async () => {
  const signal = AbortSignal.abort();
  expect(await read(open({ signal, graceMs: 60_000 }))).toBe(CONTENT);
  bucket.fault = () => "silent";
  await expect(read(open({ signal, graceMs: 1 }))).rejects.toThrow("the service has not answered");
});

it("a store removes the unfinished uploads of every page", async () => {
  const upload = (id: string): string => `<Upload><Key>etcd/chain-1</Key><UploadId>${id}</UploadId></Upload>`;
  const more =
    "<IsTruncated>true</IsTruncated><NextKeyMarker>etcd/chain-1</NextKeyMarker><NextUploadIdMarker>1</NextUploadIdMarker>";
  bucket.fault = ({ action, query }) =>
    action === "list" && {
      body: `<Result>${query.get("upload-id-marker") === "1" ? upload("2") : more + upload("1")}</Result>`,
    };
  await open().removeUnfinished();
  const aborted = bucket.requests.filter(({ action }) => action === "abort");
  expect(aborted.map(({ query }) => query.get("uploadId"))).toEqual(["1", "2"]);
});
