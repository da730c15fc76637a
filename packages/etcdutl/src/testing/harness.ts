// Runs command lines in tests, and writes snapshots for them.
import { createHash } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { Readable } from "node:stream";
import { BoltWriter, encodeKeyValue, encodeTombstone, revisionKey, tombstoneKey } from "@etcd-ts/server/storage";
import { TestRunner } from "vitest";
import { runCli } from "../run.ts";

/** Returns a new folder, which is removed after the test. */
export function temporaryFolder(): string {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcdutl-"));
  TestRunner.getCurrentTest()?.context.onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }));
  return folder;
}

export interface Result {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Runs `etcdutl` with these arguments, in this process. */
export async function run(
  words: readonly string[],
  env: Record<string, string> = {},
  stdin: readonly Uint8Array[] = [],
  isTerminal = false,
  answer?: string | (() => string),
): Promise<Result> {
  let out = "";
  let err = "";
  const code = await runCli({
    argv: words,
    env,
    input: {
      pieces: () => Readable.from(stdin),
      isTerminal: answer !== undefined,
      readLine: async () => (typeof answer === "function" ? answer() : (answer ?? "")),
    },
    out: {
      write: (text) => {
        out += typeof text === "string" ? text : Buffer.from(text).toString();
      },
      isTerminal,
    },
    err: {
      write: (text) => {
        err += text;
      },
      isTerminal,
    },
  });
  return { code, out, err };
}

/** Writes a `.db` file with `count` keys, as `snapshot save` does. */
export function writeSnapshot(file: string, count: number, compactRevision?: number): void {
  const fields = (main: number) => ({ createRevision: main, modRevision: main, version: 1, lease: 0n });
  const rows = Array.from({ length: count }, (_, i) => i + 2).map(
    (main): Row => [
      revisionKey(main, 0),
      encodeKeyValue({ ...fields(main), value: Buffer.alloc(100, main), key: Buffer.from(`key${main}`) }),
    ],
  );
  writeRows(file, rows, compactRevision);
}

export type Row = readonly [key: Uint8Array, value: Uint8Array];

interface StoredMember {
  /** Default: its position, from 1. */
  readonly id?: number;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly isLearner?: boolean;
}

/** Writes a snapshot with one revision for each change; a change without a value is a deletion. */
export function writeChanges(
  file: string,
  changes: readonly (readonly [key: string, value?: string])[],
  members: readonly StoredMember[] = [],
  removedIds: readonly number[] = [],
): void {
  const rows = changes.map(([name, text], i): Row => {
    const main = i + 2;
    const key = Buffer.from(name);
    if (text === undefined) return [tombstoneKey(main, 0), encodeTombstone(key)];
    const fields = { createRevision: main, modRevision: main, version: 1, lease: 0n };
    return [revisionKey(main, 0), encodeKeyValue({ ...fields, key, value: Buffer.from(text) })];
  });
  writeRows(file, rows, undefined, members, removedIds);
}

export function writeRows(
  file: string,
  rows: readonly Row[],
  compactRevision?: number,
  members: readonly StoredMember[] = [],
  removedIds: readonly number[] = [],
): void {
  const descriptor = fs.openSync(file, "w+");
  const writer = new BoltWriter({
    write: (bytes, position) => {
      fs.writeSync(descriptor, bytes, 0, bytes.length, position);
    },
  });
  const bucket = writer.bucket("key");
  for (const row of rows) bucket.put(...row);
  bucket.finish();
  if (members.length > 0) {
    const table = writer.bucket("members");
    for (const [i, member] of members.entries())
      table.put(Buffer.from(String(member.id ?? i + 1)), Buffer.from(JSON.stringify({ id: i + 1, ...member })));
    table.finish();
  }
  if (removedIds.length > 0) {
    const table = writer.bucket("members_removed");
    for (const id of removedIds) table.put(Buffer.from(id.toString(16)), Buffer.from("removed"));
    table.finish();
  }
  const meta = writer.bucket("meta");
  if (compactRevision) meta.put(Buffer.from("finishedCompactRev"), revisionKey(compactRevision, 0));
  meta.finish();
  const size = writer.finish();
  const image = Buffer.alloc(size);
  fs.readSync(descriptor, image, 0, size, 0);
  fs.writeSync(descriptor, createHash("sha256").update(image).digest(), 0, 32, size);
  fs.closeSync(descriptor);
}
