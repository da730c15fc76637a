import { ByteStream } from "@etcd-ts/cli";
import { extract } from "tar-stream";
import { expect, it } from "vitest";
import { readEntries, tarHeader, tarOf } from "../testing/archives.ts";
import { TAR_HEADER_BYTES_MAX } from "./limits.ts";
import { tarEntries } from "./tar.ts";

const ours = (...pieces: Buffer[]) => readEntries(tarEntries(new ByteStream(pieces)));

/** Reads an archive with the library alone. */
function library(tar: Buffer) {
  const extractor = extract();
  const entries = async function* () {
    for await (const entry of extractor) yield { name: entry.header.name, content: entry as AsyncIterable<Uint8Array> };
  };
  extractor.end(tar);
  return readEntries(entries());
}

function block(type: string, text: string, name = "meta"): Buffer {
  const bytes = Buffer.from(text);
  return Buffer.concat([tarHeader(name, bytes.length, type), bytes, Buffer.alloc(-bytes.length & 511)]);
}

/** Returns a pax header with one record of 10 to 99 bytes. */
const pax = (record: string, type = "x") => block(type, `${Buffer.byteLength(record) + 4} ${record}\n`);

const ONE = tarOf([["a", "one"]]);

it("tarEntries() reads the long names of GNU and pax, however the stream is split", async () => {
  const long = `${"földer/".repeat(100)}db`;
  const tar = Buffer.concat([
    pax("comment=global", "g"),
    block("L", `${long}\0`),
    block("K", `${long}\0`),
    block("0", "gnu"),
    pax("path=snäp/db"),
    block("0", "pax"),
    tarOf([["größe", "ustar"]]),
  ]);
  const files = { [long]: "gnu", "snäp/db": "pax", größe: "ustar" };
  expect(await ours(tar)).toEqual({ files });
  expect(await ours(...Array.from(tar, (byte) => Buffer.of(byte)))).toEqual({ files });
});

it("tarEntries() reads a size above 8 GiB in the forms of pax and GNU", async () => {
  const gnu = tarHeader("a", 0).fill(" ", 148, 156);
  gnu.write("800000000000000400000000", 124, "hex");
  gnu.write(`${gnu.reduce((sum, byte) => sum + byte, 0).toString(8)}\0`, 148);
  for (const pieces of [[pax(`size=${2 ** 34}`), ONE], [gnu]]) {
    const { value } = await tarEntries(new ByteStream(pieces)).next();
    expect(value).toMatchObject({ name: "a", sizeBytes: 2 ** 34 });
  }
});

it("tarEntries() refuses every cut before the end marker, though tar-stream accepts one between files", async () => {
  const tar = Buffer.concat([pax("path=snap/db"), ONE]);
  for (let length = 0; length < tar.length - 512; length += 64) {
    expect((await ours(tar.subarray(0, length))).error, `${length}`).toMatch(/^is incomplete/);
  }
  expect(await library(tar.subarray(0, -1024))).toEqual({ files: { "snap/db": "one" } });
});

it("tarEntries() gives all that is left of a cut file, which tar-stream drops", async () => {
  const cut = tarOf([["a", "x".repeat(2000)]]).subarray(0, 1512);
  expect((await ours(cut)).files).toEqual({ a: "x".repeat(1000) });
  expect((await library(cut)).files).not.toEqual({ a: "x".repeat(1000) });
});

it("tarEntries() stops at the end marker, where tar-stream reads on", async () => {
  const tar = Buffer.concat([ONE, Buffer.from("Connection closed.\n")]);
  expect(await ours(tar)).toEqual({ files: { a: "one" } });
  expect((await library(tar)).error).toBeDefined();
});

it("tarEntries() refuses a sparse file, which tar-stream gives without its holes", async () => {
  for (const start of [block("S", "data"), Buffer.concat([pax("GNU.sparse.major=1"), block("0", "data")])]) {
    const tar = Buffer.concat([start, ONE]);
    expect(await ours(tar)).toEqual({ files: {}, error: expect.stringContaining("sparse files") });
    expect(await library(tar)).toEqual({ files: { meta: "data", a: "one" } });
  }
});

it("tarEntries() refuses a damaged header, and headers without end", async () => {
  expect((await ours(block("0", "first"), Buffer.from(ONE).fill("b", 0, 1))).error).toMatch(/tar header is invalid/);
  const endless = Array.from({ length: TAR_HEADER_BYTES_MAX / 1024 }, () => block("L", "name"));
  expect((await ours(...endless, ONE)).error).toMatch(/tar header above the limit/);
  expect((await ours(tarHeader("meta", 5 * 2 ** 20, "x"), ONE)).error).toMatch(/tar header above the limit/);
});
