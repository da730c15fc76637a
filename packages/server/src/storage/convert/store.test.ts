import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it } from "vitest";
import { PAGE_HEADER_BYTES } from "../lmdb/format.ts";
import { readKeyValue } from "../schema/key-value.ts";
import { mainOfRevisionKey } from "../schema/revision.ts";
import { removeFolders, temporaryFolder, writeLmdb } from "../testing/small-members.ts";
import { offlineErrorText } from "./errors.ts";
import { damageAsError, openStore } from "./store.ts";

afterEach(removeFolders);

function messageOf(fail: () => unknown): string | undefined {
  try {
    fail();
    return undefined;
  } catch (error) {
    return offlineErrorText(damageAsError("s.db", error));
  }
}

const throwing = (message: string) => (): never => {
  throw new RangeError(message);
};

it.each([
  ["a truncated row", () => readKeyValue(Buffer.of(0x0a, 5, 1))],
  ["an impossible revision", () => mainOfRevisionKey(Buffer.alloc(17, 0xff))],
  ["an offset beyond a page", () => Buffer.alloc(8).readUInt32LE(6)],
  ["a short counter", () => Buffer.alloc(2).readBigUInt64LE(0)],
  ["an offset beyond a view", () => new DataView(new ArrayBuffer(8)).getUint32(6)],
])("%s is called damage", (_, fail) => {
  expect(messageOf(fail)).toMatch(/^s\.db is damaged: /);
});

it.each([
  ["a full Map", throwing("Map maximum size exceeded"), /^the data exceeds a limit/],
  ["a long array", () => new Array(2 ** 32), /^the data exceeds a limit/],
  ["a long buffer", () => Buffer.allocUnsafeSlow(2 ** 60), /^the data exceeds a limit/],
  ["a failed allocation", throwing("Array buffer allocation failed"), /^not enough memory/],
])("%s is named as a limit, and not called damage", (_, fail, expected) => {
  expect(messageOf(fail)).toMatch(expected);
});

it("an impossible transaction ID of an LMDB file is called damage", async () => {
  const file = path.join(temporaryFolder(), "db.lmdb");
  await writeLmdb(file);
  fs.writeFileSync(file, fs.readFileSync(file).fill(0xff, PAGE_HEADER_BYTES + 128, PAGE_HEADER_BYTES + 136));
  expect(() => openStore(file, "lmdb")).toThrow("is damaged: its transaction ID is out of range");
});
