/** The commands beside a bucket that fails. Only those that get a signal run as processes. */
import { type ChildProcess, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { text } from "node:stream/consumers";
import { gunzipSync } from "node:zlib";
import { beforeEach, expect, it, onTestFinished, vi } from "vitest";
import { type Action, type FakeBucket, refusal } from "../../../packages/backup/src/testing/bucket.ts";
import { stageBucket, stageFolder } from "../../../packages/backup/src/testing/stage.ts";
import { etcdctl, type Outcome } from "../../../packages/etcdctl/src/testing/harness.ts";
import { run as etcdutl, type Result, writeRows } from "../../../packages/etcdutl/src/testing/harness.ts";
import { revisionKey } from "../../../packages/server/src/storage/index.ts";
import { Member, must, until } from "../harness/processes.ts";
import { tools } from "./harness.ts";

const ADDRESS = "s3://bucket/s.db";

let bucket: FakeBucket;
let isDownloaded: boolean;
beforeEach(async () => {
  bucket = await stageBucket();
  isDownloaded = false;
});

function snapshotOf(bytes: number): Buffer {
  const pages = Buffer.alloc(bytes, "a page ");
  return Buffer.concat([pages, createHash("sha256").update(pages).digest()]);
}

const save = (snapshot: Buffer, ...words: string[]): Promise<Outcome> =>
  etcdctl(["snapshot", "save", ...words], {
    answers: { Status: () => ({ leader: 1n }) },
    *stream() {
      for (let at = 0; at < snapshot.length; at += 2 ** 19)
        yield { blob: snapshot.subarray(at, at + 2 ** 19), remainingBytes: 0 };
      isDownloaded = true;
    },
  });

it("snapshot save prints the given address, and a damaged or incomplete download does not replace that object", async () => {
  const snapshot = snapshotOf(4096);
  expect(await save(snapshot, "--compress", "s3://bucket//s.db")).toMatchObject({
    exit: 0,
    out: "Snapshot saved at s3://bucket//s.db\n",
  });
  for (const wrong of [snapshot.subarray(0, -32), Buffer.from(snapshot).fill(0, 0, 1), Buffer.alloc(0)]) {
    for (const flags of [[], ["--compress"]])
      expect(await save(wrong, ...flags, ADDRESS)).toMatchObject({ exit: 5, out: "" });
  }
  expect([gunzipSync(bucket.objects.get("s.db") ?? ""), bucket.uploads.size]).toEqual([snapshot, 0]);
});

it.each([true, false])("snapshot save waits for the bucket only if the member is released: %s", async (hasRoom) => {
  if (!hasRoom) vi.stubEnv("TMPDIR", path.join(stageFolder(), "absent"));
  const snapshot = snapshotOf(26 * 2 ** 20);
  const released: boolean[] = [];
  bucket.fault = ({ action }) => action === "part" && released.push(isDownloaded) <= 5 && refusal(503, "SlowDown");
  const { exit, err } = await save(snapshot, ADDRESS);
  expect([exit, released[4], err.includes("trying again")]).toEqual([hasRoom ? 0 : 5, hasRoom, hasRoom]);
  expect(bucket.objects.get("s.db")?.equals(snapshot) ?? false).toBe(hasRoom);
});

it("etcdutl's snapshot save keeps an intact object if the new snapshot has a fatal row", async () => {
  const source = path.join(stageFolder(), "source.db");
  const saveRow = (value: Uint8Array): Promise<Result> => {
    writeRows(source, [[revisionKey(2, 0), value]]);
    return etcdutl(["snapshot", "save", ADDRESS, "--from", source]);
  };
  await saveRow(Buffer.from("\n\x01k"));
  const intact = bucket.objects.get("s.db");

  for (const _ of ["keeps it", "keeps no second one"])
    expect(await saveRow(Buffer.of(0, 0))).toMatchObject({ code: 0, err: expect.stringContaining("would not start") });
  expect([...bucket.objects].filter(([key]) => key !== "s.db").map(([, bytes]) => bytes)).toEqual([intact]);
});

/** Starts a command, and returns once it waits for a request that the bucket does not answer to its end. */
async function stuckAt(
  actions: readonly Action[],
  [tool = "", ...words]: readonly string[],
): Promise<{ child: ChildProcess; ended: Promise<string> }> {
  let isStuck = false;
  bucket.fault = ({ action, key, headers }) => {
    if (!actions.includes(action) || key.endsWith(".json") || headers.range) return undefined;
    isStuck = true;
    return action === "get" ? "stalled" : "silent";
  };
  const child = spawn(process.execPath, [path.join(tools, tool), ...words]);
  onTestFinished(() => void child.kill("SIGKILL"));
  const ended = Promise.all([once(child, "exit"), text(child.stderr)]).then(
    ([[code, signal], err]) => `${code ?? signal} ${err.trim().split("\n").at(-1)}`,
  );
  await until("the command waits", () => isStuck);
  return { child, ended };
}

it("a hangup removes the upload of a save, and a second signal does not wait for that", {
  tags: ["slow"],
}, async () => {
  await using member = await Member.start({ dataDir: path.join(stageFolder(), "data") });
  const words = ["etcdctl", `--endpoints=${member.endpoint}`, "snapshot", "save", ADDRESS];
  const single = await stuckAt(["part"], words);
  single.child.kill("SIGHUP");
  expect([await single.ended, bucket.uploads.size]).toEqual([
    `SIGHUP Error: interrupted: ${ADDRESS} was not changed`,
    0,
  ]);

  const repeated = await stuckAt(["part", "abort"], words);
  await until("the command has ended", () => !repeated.child.kill("SIGINT"));
  expect(await repeated.ended).toMatch(/^130 .*the outcome is unknown/);
});

it.for([
  ["SIGHUP", [null, "SIGHUP"]],
  ["SIGINT", [0, null]],
  ["SIGTERM", [0, null]],
] as const)("after %s, backup run stores its last change and ends with %j", { tags: ["slow"] }, async ([name, end]) => {
  await using member = await Member.start({ dataDir: path.join(stageFolder(), "data") });
  const endpoints = `--endpoints=${member.endpoint}`;
  const child = spawn(process.execPath, [path.join(tools, "etcdctl"), endpoints, "backup", "run", "s3://bucket/etcd"]);
  onTestFinished(() => void child.kill("SIGKILL"));
  const ended = Promise.all([once(child, "exit"), text(child.stdout)]);
  await until("there is a base", () => [...bucket.objects.keys()].some((key) => /base-.*json$/.test(key)));
  await must("etcdctl", [endpoints, "put", "k", "v"]);
  child.kill(name);
  expect(await ended).toEqual([end, "Backed up to revision 2 in s3://bucket/etcd\n"]);
});

it("backup prune --dry-run removes nothing, and etcdutl saves a restore point to a bucket", async () => {
  const folder = stageFolder();
  await using member = await Member.start({ dataDir: path.join(folder, "data") });
  const repository = "s3://bucket/etcd";
  const { env } = bucket;
  for (const _ of [1, 2])
    await must(
      "etcdctl",
      [`--endpoints=${member.endpoint}`, "backup", "run", repository, "--once", "--base-interval=1ms"],
      { env },
    );
  const basesAfter = async (...flags: string[]): Promise<number> => {
    await etcdctl(["backup", "prune", repository, ...flags]);
    return [...bucket.objects.keys()].filter((key) => key.endsWith(".gz")).length;
  };
  expect([
    await basesAfter(),
    await basesAfter("--keep-last=1", "--dry-run"),
    await basesAfter("--keep-last=1"),
  ]).toEqual([2, 2, 1]);

  const words = ["snapshot", "save", "s3://bucket//s.db", `--from=${repository}`, "--write-out=json"];
  // A SIGKILL during the upload would leave any file that has a name.
  const TMPDIR = stageFolder();
  let named: unknown;
  bucket.fault = ({ key, body }) => {
    if (key === "s.db" && body.length > 0)
      named = fs.readdirSync(TMPDIR, { recursive: true, withFileTypes: true }).filter((each) => each.isFile());
    return undefined;
  };
  expect(JSON.parse(await must("etcdutl", words, { env: { ...env, TMPDIR } }))).toMatchObject({
    path: "s3://bucket//s.db",
  });
  expect(named).toEqual([]);
  const saved = bucket.objects.get("s.db") ?? expect.fail("no object");
  expect(saved.subarray(-32)).toEqual(createHash("sha256").update(saved.subarray(0, -32)).digest());
});

it("a signal ends a backup, a restore and an offline save while the service is silent", {
  tags: ["slow"],
}, async () => {
  const folder = stageFolder();
  await using member = await Member.start({ dataDir: path.join(folder, "data") });
  const endpoints = `--endpoints=${member.endpoint}`;
  await must("etcdctl", [endpoints, "backup", "run", "--once", "s3://bucket/etcd"], { env: bucket.env });
  await must("etcdctl", [endpoints, "snapshot", "save", ADDRESS], { env: bucket.env });

  for (const [action, words, expected] of [
    [
      "get",
      ["etcdutl", "snapshot", "restore", "s3://bucket/etcd", `--data-dir=${folder}/new`],
      /^143 .*nothing was changed/,
    ],
    [
      "complete",
      ["etcdutl", "snapshot", "save", "s3://bucket/other.db", `--from=${ADDRESS}`],
      /^143 .*it is unknown whether/,
    ],
    ["put", ["etcdctl", endpoints, "backup", "run", "s3://bucket/etcd"], /^1 .*the service has not answered/],
  ] as const) {
    const { child, ended } = await stuckAt([action], words);
    child.kill("SIGTERM");
    expect(await ended).toMatch(expected);
  }
  expect([...bucket.objects.keys()].filter((key) => key.includes("readers/"))).toEqual([]);
  expect([fs.readdirSync(folder), bucket.uploads.size]).toEqual([["data"], 0]);
});
