import fs from "node:fs";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { fromBufferPromise } from "yauzl";
import { readEntries, zipOf } from "../testing/archives.ts";
import { temporaryFolder } from "../testing/harness.ts";
import { cutZipEntries, zipEntries } from "./zip.ts";

function opened(zip: Buffer): number {
  const name = path.join(temporaryFolder(), "zip");
  fs.writeFileSync(name, zip);
  const file = fs.openSync(name, "r");
  onTestFinished(() => fs.closeSync(file));
  return file;
}

const ours = (zip: Buffer) => readEntries(zipEntries(opened(zip)));

/** Reads an archive with the library alone. */
function library(bytes: Buffer) {
  const entries = async function* () {
    const zip = await fromBufferPromise(bytes);
    for await (const entry of zip.eachEntry()) {
      yield { name: entry.fileName, content: await zip.openReadStreamPromise(entry) };
    }
  };
  return readEntries(entries());
}

const STORED = zipOf([["a", "one"]], { isStored: true });
const LIST = STORED.indexOf("PK\x01\x02");

it("zipEntries() reads files under any name, with and without ZIP64", async () => {
  const files = { "/backup/snäp": "one", "../b": "two", "c\\d": "", "__MACOSX/._b": "fork" };
  for (const isZip64 of [false, true]) expect(await ours(zipOf(Object.entries(files), { isZip64 }))).toEqual({ files });
});

it("zipEntries() reads a padded archive, which yauzl refuses", async () => {
  const padded = Buffer.concat([STORED], 10_240);
  expect(await ours(padded)).toEqual({ files: { a: "one" } });
  expect((await library(padded)).error).toBeDefined();
});

it("zipEntries() refuses changed content, which yauzl accepts", async () => {
  const changed = Buffer.from(STORED).fill("x", LIST - 1, LIST);
  expect((await ours(changed)).error).toMatch(/wrong CRC/);
  expect(await library(changed)).toEqual({ files: { a: "onx" } });
});

it("cutZipEntries() reads what is left of a cut archive, which yauzl refuses", async () => {
  const cut = STORED.subarray(0, LIST - 1);
  expect((await ours(cut)).error).toMatch(/^is incomplete/);
  expect(await readEntries(cutZipEntries(opened(cut)))).toEqual({ files: { a: "on" } });
  expect(await library(cut)).toEqual({ files: {}, error: expect.any(String) });
});

it("zipEntries() names a password or an unknown compression", async () => {
  expect((await ours(Buffer.from(STORED).fill(1, LIST + 8, LIST + 9))).error).toMatch(/with a password/);
  expect((await ours(Buffer.from(STORED).fill(12, LIST + 10, LIST + 11))).error).toMatch(/compression method 12/);
});

it("zipEntries() gives the right content or an error about the archive, whichever byte is damaged", async () => {
  const zip = zipOf([["a", "one"]], { isZip64: true });
  for (let at = 0; at < zip.length; at++) {
    const { files, error } = await ours(Buffer.from(zip).fill(0xfe, at, at + 1));
    if (error === undefined) expect(Object.values(files), `${at}`).toEqual(["one"]);
    else expect(error, `${at}`).toMatch(/^is (damaged|incomplete|a zip archive with)/);
  }
});
