import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { earlierSizes } from "./earlier-sizes.ts";

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "sizes-"));
afterAll(() => fs.rmSync(folder, { recursive: true }));

function sizesIn(content: string | Uint8Array) {
  const file = path.join(folder, "monday.json");
  fs.writeFileSync(file, content);
  return earlierSizes(file);
}

test("earlierSizes() reads a file that PowerShell has written", async () => {
  const text = '\ufeff{"dbSize":9,"prefixes":[{"prefix":"/a/","keys":1,"bytes":5}]}\r\n';
  expect([...(await sizesIn(Buffer.from(text, "utf16le")))]).toEqual([["/a/", 5]]);
});

test.each(["", '{"key":"a"}', '{"prefixes":[{"prefix":"/a/","bytes":"5 kB"}]}'])(
  "earlierSizes() refuses %j",
  async (text) => {
    await expect(sizesIn(text)).rejects.toThrow("monday.json: line 1: this is not the output of space -w json");
  },
);
