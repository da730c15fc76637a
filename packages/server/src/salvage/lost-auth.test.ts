import { afterEach, expect, it } from "vitest";
import { User } from "../pb/authpb.ts";
import { systemFiles } from "../storage/file-system.ts";
import { accessOf, encodeKeyValue, revisionKey, type Row } from "../storage/index.ts";
import { removeFolders, temporaryFolder } from "../storage/testing/small-members.ts";
import { writeBolt } from "../storage/testing/write-bolt.ts";
import { salvage } from "./salvage.ts";

afterEach(removeFolders);

const row = (key: string, ...value: number[]): Row => [Buffer.from(key), Buffer.from(value)];

it.each([
  ["is damaged", [row("authEnabled", 7, 7)], ["root"], "on", true],
  ["is damaged, and root lacks its role", [row("authEnabled", 7, 7)], ["reader"], "unknown", false],
  ["is off beside a damaged row", [row("authEnabled", 0), row("authRevision", 7)], ["root"], "unknown", false],
  ["was never set", [], ["root"], "off", false],
  ["is on", [row("authEnabled", 1)], ["root"], "on", false],
])("salvage() of a database whose setting of authentication %s", async (_, rows, roles, auth, isAuthAssumed) => {
  const folder = temporaryFolder();
  const [source, output] = [`${folder}/db`, `${folder}/salvaged.db`];
  const name = Buffer.from("root");
  const stored = { key: name, value: name, createRevision: 2, modRevision: 2, version: 1, lease: 0n };
  const buckets: Record<string, Row[]> = {
    auth: rows,
    authUsers: [[name, User.encode({ name, roles })]],
    key: [[revisionKey(2, 0), encodeKeyValue(stored)]],
  };
  const file = await systemFiles.open(source, "create");
  await writeBolt({ rows: (bucket) => buckets[bucket] ?? [] }, file);
  await file.close();

  expect(await salvage({ source, output })).toMatchObject({ auth, isAuthAssumed });
  expect(accessOf(output)?.isAuthEnabled).toBe(auth === "on");
});
