import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { zstdDecompressSync } from "node:zlib";
import { RECEIVE_ARGUMENT } from "@etcd-ts/cli/operations";
import { afterAll, beforeEach, expect, it } from "vitest";
import { Host } from "../../../hosts/network.ts";
import type { HostWithTools } from "../../../hosts/tools.ts";
import { copyToAll, readSnapshot } from "./snapshot-copy.ts";

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "snapshot-copy-"));
const file = path.join(folder, "backup.db");
afterAll(() => fs.rmSync(folder, { recursive: true }));

let sent: Buffer;
beforeEach(() => {
  sent = Buffer.alloc(0);
  fs.writeFileSync(file, "the first snapshot");
});

function hostOf(address: string, { isFull = false } = {}): HostWithTools {
  const host = new Host(address, async ([program], { input = [] } = {}) => {
    const receives = program === RECEIVE_ARGUMENT;
    if (receives && !isFull) sent = await buffer(Readable.from(input));
    return { code: Number(receives && isFull), stdout: "/dev/a 9 9 999999999 1% /", stderr: "" };
  });
  return { host, tools: { etcdctl: [], etcdutl: [], isUploaded: false } };
}

it("copyToAll() sends the file compressed, and ends although one host takes none of it", async () => {
  await using snapshot = await readSnapshot(file);
  const hosts = [hostOf("full", { isFull: true }), hostOf("sound")];
  await expect(copyToAll(hosts, snapshot, () => {})).rejects.toThrow(/cannot store \S+ on full/);
  expect(String(zstdDecompressSync(sent))).toBe("the first snapshot");
});

it("copyToAll() sends a checksum, because a copied database has no SHA-256", async () => {
  await using snapshot = await readSnapshot(file);
  await copyToAll([hostOf("a")], snapshot, () => {});
  sent.write("F", sent.indexOf("first"));
  expect(() => zstdDecompressSync(sent)).toThrow(/checksum/);
});

it("copyToAll() sends the snapshot that was checked, even if a new one has taken its name", async () => {
  await using snapshot = await readSnapshot(file);
  await copyToAll([hostOf("a")], snapshot, () => {});
  fs.writeFileSync(`${file}.part`, "the later snapshot");
  fs.renameSync(`${file}.part`, file);
  await copyToAll([hostOf("b")], snapshot, () => {});
  expect(String(zstdDecompressSync(sent))).toBe("the first snapshot");
});

it("copyToAll() refuses a file that has been overwritten since it was checked", async () => {
  await using snapshot = await readSnapshot(file);
  fs.writeFileSync(file, "the later snapshot");
  await expect(copyToAll([hostOf("a")], snapshot, () => {})).rejects.toThrow("has changed since this command began");
});

it("copyToAll() names a snapshot that can no longer be read", async () => {
  const snapshot = await readSnapshot(file);
  await snapshot.handle.close();
  await expect(copyToAll([hostOf("a")], snapshot, () => {})).rejects.toThrow(`cannot read ${file}: `);
});
